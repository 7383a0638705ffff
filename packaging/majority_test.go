package packaging

import (
	"fmt"
	"math/bits"
	"os"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
)

// namespace holds the objects that the chart's lookups find.
type namespace []runtime.Object

// GetClientFor implements Helm's engine.ClientProvider.
func (n namespace) GetClientFor(apiVersion, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	resource := schema.FromAPIVersionAndKind(apiVersion, kind).GroupVersion().WithResource(strings.ToLower(kind) + "s")
	lists := map[schema.GroupVersionResource]string{resource: kind + "List"}
	return fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), lists, n...).Resource(resource), true, nil
}

// installed returns the namespace of a cluster. A bit of ready is set for each pod that is ready.
func installed(t *testing.T, members int, ready uint) namespace {
	t.Helper()
	files, err := render(map[string]any{"replicas": members, "tls": ownSecret()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	documents := []string{files["statefulset.yaml"], files["members.yaml"]}
	for i := range members {
		documents = append(documents, claim(i),
			fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: holdfast-%d}, spec: {containers: [{args: [--peers-file=/members/peers]}]},
 status: {conditions: [{type: Ready, status: %q}]}}`, i, []string{"False", "True"}[ready>>i&1]))
	}
	return holding(t, documents...)
}

// losesMajority does to the pods what the StatefulSet controller does, and reports whether too few run at some moment.
// New members are not counted on.
func losesMajority(members, replicas int, ready uint, restarts bool) bool {
	enough := func(running uint) bool { return bits.OnesCount(running) > members/2 }
	running := ready & (1<<replicas - 1)
	// One or two members cannot restart in any other way.
	for pod := min(members, replicas) - 1; restarts && pod >= 0 && (members > 2 || replicas < members); pod-- {
		if !enough(running &^ (1 << pod)) {
			return true
		}
		running |= 1 << pod
	}
	return !enough(running)
}

// TestMajority: for every working cluster and every change of its size, with or without restarts, the chart refuses
// exactly the changes that would lose the majority. "make chart-all" goes up to seven members.
func TestMajority(t *testing.T) {
	largest := 5
	if os.Getenv("CHART") == "full" {
		largest = 7
	} else if testing.Short() {
		largest = 3
	}
	for members := 1; members <= largest; members++ {
		for ready := range uint(1 << members) {
			if bits.OnesCount(ready) <= members/2 {
				continue
			}
			n := installed(t, members, ready)
			for replicas := 1; replicas <= min(members+1, 7); replicas++ {
				for tag, restarts := range map[string]bool{"latest": false, "2": true} {
					_, err := render(map[string]any{"replicas": replicas, "image": map[string]any{"tag": tag}, "tls": ownSecret()}, n)
					if want := losesMajority(members, replicas, ready, restarts); (err != nil) != want || want && !strings.Contains(err.Error(), "would lose the majority") {
						t.Errorf("from %d members (ready %0*b) to %d, restarts %t: %v; want a refusal: %t", members, members, ready, replicas, restarts, err, want)
					}
				}
			}
		}
	}
}
