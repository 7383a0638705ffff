package kube

import (
	"strings"
	"testing"
)

// TestDecodeStoredObjects compares "get --decode" of what a real kube-apiserver has stored with "kubectl get -o yaml".
func TestDecodeStoredObjects(t *testing.T) {
	binary := holdfast(t)
	s := startHoldfast(t, binary)
	kubectl := startKubeAPIServer(t, s.endpoint)
	for _, args := range [][]string{
		{"apply", "--validate=false", "--filename=testdata/objects.yaml"},
		{"wait", "--for=condition=Established", "--timeout=2m", "crd/shelves.example.com"},
		{"apply", "--validate=false", "--filename=testdata/shelf.yaml"},
	} {
		if _, err := kubectl(args...); err != nil {
			t.Fatalf("kubectl %v: %v", args, err)
		}
	}
	for resource, prefix := range map[string]string{
		"pods": "pods", "deployments": "deployments", "services": "services/specs", "secrets": "secrets", "nodes": "minions", "cronjobs": "cronjobs",
		"persistentvolumes": "persistentvolumes", "clusterroles": "clusterroles", "priorityclasses": "priorityclasses", "shelves": "example.com/shelves",
	} {
		out, err := kubectl("get", resource, "--all-namespaces", "--show-managed-fields", "--output=yaml")
		if err != nil {
			t.Fatalf("kubectl get %s: %v", resource, err)
		}
		want, _ := parseYAML(t, out).(map[string]any)["items"].([]any)
		for _, object := range want { // kube-apiserver takes it from the key's revision
			delete(object.(map[string]any)["metadata"].(map[string]any), "resourceVersion")
		}
		got := decoded(t, binary, s.endpoint, "/registry/"+prefix+"/", "--prefix", "--show-managed-fields")
		if d := difference(want, got); d != "" || len(want) == 0 {
			t.Errorf("%d %s (-kubectl +Holdfast):\n%s", len(want), resource, d)
		}
	}
	for command, want := range map[string]string{
		"get /registry/podtemplates/shop/web": `# Encrypted by kube-apiserver with the provider aescbc:v1 and the key "first".`,
		"history /registry/pods/shop/web":     "\n    image: example.com/web:1\n",
	} {
		args := append(strings.Fields(command), "--endpoints", s.endpoint, "--decode")
		out, err := limitedCommand(t, binary, args...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) || strings.Contains(string(out), "managedFields") {
			t.Errorf("%s: %v, want %q and no managed fields in\n%s", command, err, want, out)
		}
	}
}
