package kubelettest

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

var upgrades = flag.Int("upgrades", 20, "the number of rolling upgrades in TestRollingUpgrades")

// TestRollingUpgrades: with and without cached DNS, no upgrade loses the majority or pauses a client of the Service for a second.
func TestRollingUpgrades(t *testing.T) {
	namespaces := []string{"cached-0", "direct-0", "cached-1", "direct-1"} // see the Corefile in scripts/kubelet/chart.sh
	for i, namespace := range namespaces[:min(*upgrades, len(namespaces))] {
		t.Run(namespace, func(t *testing.T) {
			s := newSiteNamed(t, namespace)
			s.sh(install)
			s.healthy(3)
			for round := 0; i+round*len(namespaces) < *upgrades; round++ {
				s.besideClient("1s", func() {
					s.rolls(3, func() { s.sh(fmt.Sprint(upgrade, "--set-string image.tag=", 2-round%2)) })
				})
			}
		})
	}
}

// TestEviction: each pod is evicted as soon as the disruption budget allows, as when nodes are drained.
func TestEviction(t *testing.T) {
	s := newSiteNamed(t, "cached-2")
	s.sh(install)
	s.healthy(3)
	s.besideClient("5s", func() { // other tests run beside this one
		s.rolls(3, func() { s.sh("for i in 0 1 2; do until " + s.eviction("holdfast-$i") + "; do sleep 1; done; done") })
	})
}

// eviction returns the command that evicts a pod.
func (s *site) eviction(pod string) string {
	return `echo '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "'` + pod + `'"}}' |
		kubectl create --raw /api/v1/namespaces/` + s.namespace + `/pods/` + pod + `/eviction -f -`
}

// besideClient runs a change while etcd's client writes to the Service, and logs its longest pause.
func (s *site) besideClient(maxPause string, change func()) {
	s.t.Helper()
	host := "holdfast." + s.namespace + ".svc"
	s.sh(`for file in ca.crt tls.crt tls.key; do
			kubectl get secret holdfast-client-app -o "jsonpath={.data.${file/./\\.}}" | base64 -d >$file
		done
		grep -q ` + host + ` /etc/hosts || echo "$(kubectl get service holdfast -o 'jsonpath={.spec.clusterIP}') ` + host + `" >>/etc/hosts`)
	client := exec.CommandContext(s.t.Context(), "ledger", "-cacert="+s.dir+"/ca.crt", "-cert="+s.dir+"/tls.crt",
		"-key="+s.dir+"/tls.key", "-max-pause="+maxPause, "https://"+host+":2379")
	var log strings.Builder
	client.Stderr = &log
	pipe, err := client.StdoutPipe()
	if err == nil {
		err = client.Start()
	}
	if err != nil {
		s.t.Fatal(err)
	}
	out := bufio.NewReader(pipe)
	if _, err := out.ReadString('\n'); err == nil {
		change()
	}
	_ = client.Process.Signal(syscall.SIGTERM)
	result, _ := io.ReadAll(out)
	if err := client.Wait(); err != nil {
		s.t.Errorf("the client of the Service: %v", err)
	}
	s.t.Logf("PAUSE in %s: %s%s", s.namespace, result, &log)
}
