package charttest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
)

// pace is how often the stand-in looks at the API and probes the pods.
const pace = 300 * time.Millisecond

var background = context.Background()

// node stands in for the scheduler, the kubelet, the volumes and the DNS of one namespace.
type node struct {
	t              *testing.T
	api            typedcorev1.CoreV1Interface
	namespace, dir string
	running        sync.WaitGroup

	mu     sync.Mutex
	pods   []*pod          // all that ever ran, the oldest first
	halted map[string]bool // names of pods whose machine is down
	fewest int             // the lowest number of members that were up, since watchMembers
	hosts  string
}

func (n *node) must(err error) {
	if err != nil {
		n.t.Errorf("the stand-in for the kubelet: %v", err)
	}
}

// etc returns the directory that the pods see as /etc.
func (n *node) etc() string { return filepath.Join(n.dir, "etc") }

// run serves the namespace until ctx ends.
func (n *node) run(ctx context.Context) {
	n.must(errors.Join(os.MkdirAll(n.etc(), 0o755), os.WriteFile(n.etc()+"/nsswitch.conf", []byte("hosts: files\n"), 0o644)))
	for ctx.Err() == nil {
		n.must(n.sync(ctx))
		time.Sleep(pace)
	}
}

func (n *node) sync(ctx context.Context) error {
	pods, err := n.api.Pods(n.namespace).List(background, metav1.ListOptions{})
	if err != nil {
		return err
	}
	claims, err := n.api.PersistentVolumeClaims(n.namespace).List(background, metav1.ListOptions{})
	if err != nil {
		return err
	}
	usable := map[string]bool{}
	for _, claim := range claims.Items {
		usable[claim.Name] = claim.DeletionTimestamp == nil && n.provision(&claim)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	wanted := map[types.UID]bool{}
	for _, p := range pods.Items {
		wanted[p.UID] = p.DeletionTimestamp == nil
		waits := slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool {
			return v.PersistentVolumeClaim != nil && !usable[v.PersistentVolumeClaim.ClaimName]
		})
		if p.Spec.NodeName != "" || waits {
			continue
		}
		binding := &corev1.Binding{ObjectMeta: metav1.ObjectMeta{Name: p.Name, UID: p.UID}, Target: corev1.ObjectReference{Name: "node"}}
		if n.api.Pods(n.namespace).Bind(background, binding, metav1.CreateOptions{}) == nil { // else it was deleted meanwhile
			started := newPod(n, p)
			n.pods = append(n.pods, started)
			n.running.Go(func() { started.run(ctx) })
		}
	}
	for _, p := range n.pods {
		p.deleted = !wanted[p.UID]
	}
	return n.writeHosts()
}

// writeHosts gives each member's pod its name, and the Service for clients the addresses of those that are ready.
func (n *node) writeHosts() error {
	hosts := "127.0.0.1 localhost\n"
	for _, p := range n.pods {
		if p.Spec.Subdomain != "" && !p.gone {
			hosts += fmt.Sprintf("%s %s.%s %[2]s.%[3]s.%[4]s.svc\n", p.address, p.Spec.Hostname, p.Spec.Subdomain, p.Namespace)
			if p.ready && !p.deleted {
				hosts += fmt.Sprintf("%s %s\n", p.address, p.Labels["app"])
			}
		}
	}
	if hosts == n.hosts {
		return nil
	}
	n.hosts = hosts
	return errors.Join(os.WriteFile(n.etc()+"/new", []byte(hosts), 0o644), os.Rename(n.etc()+"/new", n.etc()+"/hosts"))
}

// members returns the pods of members that exist and meet a condition, which runs with the lock.
func (n *node) members(condition func(*pod) bool) (found []*pod) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.pods {
		if p.Spec.Subdomain != "" && !p.gone && condition(p) {
			found = append(found, p)
		}
	}
	return found
}

func isReady(p *pod) bool { return p.ready && !p.deleted }

// find returns the newest pod with a name, or of the Job with that name.
func (n *node) find(name string) *pod {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range slices.Backward(n.pods) {
		if p.Name == name || "job/"+p.Labels["job-name"] == name {
			return p
		}
	}
	n.t.Fatalf("there is no pod %s", name)
	return nil
}

// halt kills the process of a pod and keeps it from starting, or lets it start again.
func (n *node) halt(name string, halted bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.halted[name] = halted
}

// watchMembers returns a function that says how few members were up at any moment since. A member
// is up from when it is first ready until it is told to stop, so a slow probe does not count.
func (n *node) watchMembers() (fewest func() int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fewest = n.up()
	return func() int {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.fewest
	}
}

func (n *node) up() (count int) {
	for _, p := range n.pods {
		if p.up {
			count++
		}
	}
	return count
}

// describe returns the state and the last lines of the newest pod of each name.
func (n *node) describe() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	var text strings.Builder
	seen := map[string]bool{}
	for _, p := range slices.Backward(n.pods) {
		if !seen[p.Name] {
			fmt.Fprintf(&text, "== %s at %s, ready %t, gone %t, %d starts\n%s", p.Name, p.address, p.ready, p.gone, p.starts, tail(p.log()))
		}
		seen[p.Name] = true
	}
	return text.String()
}
