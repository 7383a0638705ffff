package kubelettest

import (
	"context"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
)

// pace is how often a test checks a condition.
const pace = 500 * time.Millisecond

var background = context.Background()

// node records what happens to the pods of one namespace.
type node struct {
	t              *testing.T
	api            typedcorev1.CoreV1Interface
	namespace, dir string
	running        sync.WaitGroup

	mu     sync.Mutex
	pods   []*pod // all that ever had an address, the oldest first
	fewest int    // the lowest number of members that were up, since watchMembers
}

// pod is a pod as it was when it got its address. The node's lock protects its state.
type pod struct {
	*corev1.Pod
	address                  string
	ready, up, deleted, gone bool
}

// run records the changes of the pods until ctx ends.
func (n *node) run(ctx context.Context) {
	for version := ""; ctx.Err() == nil; time.Sleep(pace) {
		changes, err := n.api.Pods(n.namespace).Watch(ctx, metav1.ListOptions{ResourceVersion: version})
		if err != nil {
			n.t.Log(err)
			continue
		}
		for change := range changes.ResultChan() {
			if now, ok := change.Object.(*corev1.Pod); ok {
				version = now.ResourceVersion
				n.record(now, change.Type == watch.Deleted)
			}
		}
	}
}

func (n *node) record(now *corev1.Pod, gone bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	i := slices.IndexFunc(n.pods, func(p *pod) bool { return p.UID == now.UID })
	if i < 0 {
		if now.Status.PodIP == "" {
			return
		}
		i, n.pods = len(n.pods), append(n.pods, &pod{Pod: now, address: now.Status.PodIP})
	}
	p := n.pods[i]
	p.gone, p.deleted = gone, gone || now.DeletionTimestamp != nil
	p.ready = slices.ContainsFunc(now.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
	runs := slices.ContainsFunc(now.Status.ContainerStatuses, func(c corev1.ContainerStatus) bool { return c.State.Running != nil })
	p.up = (p.up || p.ready) && runs && !p.deleted && p.Spec.Subdomain != ""
	n.fewest = min(n.fewest, n.up())
}

// volume returns the directory of a claim's volume.
func (n *node) volume(name string) string {
	n.t.Helper()
	claim, err := n.api.PersistentVolumeClaims(n.namespace).Get(background, name, metav1.GetOptions{})
	if err != nil || claim.Spec.VolumeName == "" {
		n.t.Fatalf("the claim %s has no volume: %v", name, err)
	}
	return filepath.Join(work, "volumes", claim.Spec.VolumeName)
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

// find returns the newest pod with a name.
func (n *node) find(name string) *pod {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range slices.Backward(n.pods) {
		if p.Name == name {
			return p
		}
	}
	n.t.Fatalf("there is no pod %s", name)
	return nil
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
