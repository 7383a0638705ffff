package kubelettest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The beginnings of commands, as the manual has them.
const (
	image   = " --set image.repository=registry.example/holdfast --set-string image.tag=1 "
	install = "helm install holdfast packaging/helm" + image
	upgrade = "helm upgrade holdfast packaging/helm --reuse-values "
)

// site is the namespace of one test, with its node, its ledger and a user's shell.
type site struct {
	*node
	ledger *ledger
	began  time.Time
}

// newSite makes a namespace that admits only pods which meet the restricted pod security standard.
func newSite(t *testing.T) *site { return newSiteNamed(t, "") }

// newSiteNamed is newSite with a name for the namespace.
func newSiteNamed(t *testing.T, name string) *site {
	t.Helper()
	t.Parallel()
	api, err := connect()
	if err != nil {
		t.Fatal(err)
	}
	namespace, err := api.Namespaces().Create(background, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
		Name: name, GenerateName: "test-", Labels: map[string]string{"pod-security.kubernetes.io/enforce": "restricted"}}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	n := &node{t: t, api: api, namespace: namespace.Name, dir: filepath.Join(work, namespace.Name)}
	s := &site{node: n, ledger: &ledger{node: n, client: n.newClient("holdfast-tls")}, began: time.Now()}
	if err := errors.Join(os.Mkdir(n.dir, 0o755), os.Symlink(repository+"/packaging", n.dir+"/packaging")); err != nil {
		t.Fatal(err)
	}
	s.sh("cp ~/.kube/config kubeconfig; kubectl config set-context --current --namespace=" + n.namespace)
	ctx, stop := context.WithCancel(background)
	n.running.Go(func() { n.run(ctx) })
	n.running.Go(func() { s.ledger.run(ctx) })
	t.Cleanup(func() {
		if t.Failed() {
			state, _ := s.try("kubectl get pods,pvc; kubectl get events --field-selector=type=Warning; kubectl logs --selector=app=holdfast --prefix --tail=25")
			t.Log(state)
		}
		stop()
		n.running.Wait()
		s.sh("kubectl delete namespace --wait=false " + n.namespace)
		_ = os.RemoveAll(n.dir)
	})
	return s
}

// halt stops the member of a pod and keeps it from starting, by an image that does not exist.
func (s *site) halt(name string) (resume func()) {
	s.t.Helper()
	set := "kubectl set image pod/" + name + " holdfast="
	s.sh(set + "registry.example/holdfast:missing; kubectl wait --for=condition=Ready=false --timeout=2m pod/" + name)
	return func() { s.sh(set + s.find(name).Spec.Containers[0].Image) }
}

// try runs a command in the user's shell.
func (s *site) try(command string) (string, error) {
	ctx, cancel := context.WithTimeout(background, patience)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", command)
	shell.Dir, shell.WaitDelay = s.dir, time.Second
	shell.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + work, "KUBECONFIG=" + s.dir + "/kubeconfig"}
	out, err := shell.CombinedOutput()
	return string(out), err
}

// sh runs a command that must succeed, and returns what it prints.
func (s *site) sh(command string) string {
	s.t.Helper()
	s.t.Logf("%3.0fs %s", time.Since(s.began).Seconds(), command)
	out, err := s.try(command)
	// Members refuse a change of the membership until they have been connected for some seconds.
	for deadline := time.Now().Add(patience); err != nil && strings.Contains(out, "unhealthy cluster") && time.Now().Before(deadline); {
		time.Sleep(time.Second)
		out, err = s.try(command)
	}
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return out
}

// refused runs a command that must fail and give a reason.
func (s *site) refused(command, reason string) {
	s.t.Helper()
	if out, err := s.try(command); err == nil || !strings.Contains(out, reason) {
		s.t.Fatalf("%s is not refused with %q: %v\n%s", command, reason, err, out)
	}
}

// manual returns the commands under a heading of the chart's manual.
func (s *site) manual(heading string) (commands []string) {
	s.t.Helper()
	text, err := os.ReadFile(repository + "/docs/operations/helm.md")
	if err != nil {
		s.t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)\n```").FindAllStringSubmatch(section, -1) {
		commands = append(commands, strings.Split(strings.ReplaceAll(block[1], "\\\n", ""), "\n")...)
	}
	if len(commands) == 0 {
		s.t.Fatalf("the manual has no commands under %q", heading)
	}
	return slices.DeleteFunc(commands, func(c string) bool { return strings.HasPrefix(c, "docker ") })
}

// follow runs the commands under a heading of the manual, and returns what they print.
func (s *site) follow(heading string) (out string) {
	s.t.Helper()
	for _, command := range s.manual(heading) {
		out += s.sh(command)
	}
	return out
}

// await waits until a condition returns no error.
func (s *site) await(limit time.Duration, condition func() error) {
	s.t.Helper()
	for deadline := time.Now().Add(limit); ; {
		err := condition()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("after %v: %v", limit, err)
		}
		time.Sleep(pace)
	}
}

// awaitReady waits until a number of pods is ready.
func (s *site) awaitReady(count int) {
	s.t.Helper()
	s.await(patience, func() error {
		if ready := len(s.members(isReady)); ready != count {
			return fmt.Errorf("%d pods are ready, want %d", ready, count)
		}
		return nil
	})
}

// voters returns an error unless the cluster has this number of members, which all vote.
func (s *site) voters(count int) error {
	ready := s.members(isReady)
	if len(ready) == 0 {
		return errors.New("no pod is ready")
	}
	var list struct {
		Members []struct {
			Name      string
			IsLearner bool
		}
	}
	if err := call(s.ledger.client, ready[0], "cluster/member/list", struct{}{}, &list); err != nil {
		return err
	}
	for _, m := range list.Members {
		if m.IsLearner || len(list.Members) != count {
			return fmt.Errorf("the members are %+v, want %d voters", list.Members, count)
		}
	}
	return nil
}

// serves waits until a number of pods is ready and writes succeed. Each pod must have every acknowledged write.
func (s *site) serves(count int) {
	s.t.Helper()
	s.awaitReady(count)
	before := s.ledger.count()
	s.await(patience, func() error {
		if s.ledger.count() < before+5 {
			return errors.New("writes fail")
		}
		return nil
	})
	for _, p := range s.members(isReady) {
		s.await(patience, func() error { return s.ledger.compare(p) })
	}
	s.t.Logf("%3.0fs %d members have %d writes", time.Since(s.began).Seconds(), count, before)
}

// healthy is serves for a cluster that has no other members.
func (s *site) healthy(count int) {
	s.t.Helper()
	s.serves(count)
	s.await(patience, func() error { return s.voters(count) })
}

// rolls runs a change that must replace the pods of all members, with one down at a time.
func (s *site) rolls(count int, change func()) {
	s.t.Helper()
	before, fewest := s.members(isReady), s.watchMembers()
	change()
	s.await(2*patience, func() error {
		if old := s.members(func(p *pod) bool { return slices.Contains(before, p) }); len(old) > 0 {
			return fmt.Errorf("%s has not restarted", old[0].Name)
		}
		return nil
	})
	s.healthy(count)
	if fewest() < count-1 {
		s.t.Errorf("only %d of %d members were up at one moment", fewest(), count)
	}
}

// undisturbed runs a change during which no member may stop.
func (s *site) undisturbed(change func()) {
	s.t.Helper()
	before, fewest := s.members(isReady), s.watchMembers()
	change()
	if still := s.members(func(p *pod) bool { return slices.Contains(before, p) && !p.deleted }); len(still) < len(before) || fewest() < len(before) {
		s.t.Errorf("of %d pods %d still run, and only %d were up at one moment", len(before), len(still), fewest())
	}
}

// has reports whether the first member runs with an argument that begins with prefix.
func (s *site) has(prefix string) bool {
	return slices.ContainsFunc(s.find("holdfast-0").Spec.Containers[0].Args, func(a string) bool { return strings.HasPrefix(a, prefix) })
}

func (s *site) says(text string, parts ...string) {
	s.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			s.t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}
