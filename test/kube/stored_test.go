package kube

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	diff "github.com/google/go-cmp/cmp"

	"holdfast/internal/testkit/launch"
)

// encryption makes kube-apiserver encrypt one resource.
const encryption = `
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [podtemplates]
  providers:
  - aescbc: {keys: [{name: first, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}
`

// startKubeAPIServer starts a real kube-apiserver on endpoint, and returns a function that runs kubectl against it.
func startKubeAPIServer(t *testing.T, endpoint string) (kubectl func(args ...string) ([]byte, error)) {
	t.Helper()
	t.Setenv("PATH", cmp.Or(os.Getenv("KUBERNETES"), must(filepath.Abs("../../bin/kubernetes/bin")))+":"+os.Getenv("PATH"))
	for _, program := range []string{"kube-apiserver", "kubectl"} {
		if _, err := exec.LookPath(program); err != nil || testing.Short() {
			t.Skipf("it needs %s, which scripts/kubernetes.sh installs, and is not short", program)
		}
	}
	dir, address := t.TempDir(), must(launch.FreeAddress())
	key := must(x509.MarshalECPrivateKey(must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))))
	if err := errors.Join(
		os.WriteFile(dir+"/accounts.key", pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: key}), 0o600),
		os.WriteFile(dir+"/tokens", []byte("test,admin,admin,system:masters\n"), 0o600),
		os.WriteFile(dir+"/encryption", []byte(encryption), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(address)
	server := exec.Command("kube-apiserver", "--etcd-servers="+endpoint, "--cert-dir=.", "--token-auth-file=tokens",
		"--bind-address=127.0.0.1", "--secure-port="+port, "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
		"--service-cluster-ip-range=10.1.0.0/16", "--disable-admission-plugins=ServiceAccount", "--encryption-provider-config=encryption",
		"--authorization-mode=RBAC", "--service-account-issuer=test", "--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key")
	server.Dir = dir
	t.Cleanup(must(launch.StartLogged(server, dir+"/log")).Kill)
	kubectl = func(args ...string) ([]byte, error) {
		c := exec.Command("kubectl", append([]string{"--kubeconfig=" + os.DevNull, "--cache-dir=" + dir + "/cache", "--server=https://" + address,
			"--certificate-authority=" + dir + "/apiserver.crt", "--token=test"}, args...)...)
		var failure strings.Builder
		c.Stderr = &failure
		out, err := c.Output()
		if err != nil {
			err = errors.Join(err, errors.New(failure.String()))
		}
		return out, err
	}
	for deadline := time.Now().Add(3 * time.Minute); ; pause(t.Context(), 500*time.Millisecond) {
		if _, err := kubectl("get", "--raw=/readyz"); err == nil {
			return kubectl
		} else if time.Now().After(deadline) {
			text, _ := os.ReadFile(dir + "/log")
			t.Fatalf("kube-apiserver is not ready: %v\n%s", err, text[max(0, len(text)-4096):])
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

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
		if d := diff.Diff(want, got); d != "" || len(want) == 0 {
			t.Errorf("%d %s (-kubectl +Holdfast):\n%s", len(want), resource, d)
		}
	}
	for command, want := range map[string]string{
		"get /registry/podtemplates/shop/web": `# Encrypted by kube-apiserver with the provider aescbc:v1 and the key "first".`,
		"history /registry/pods/shop/web":     "\n    image: example.com/web:1\n",
	} {
		out, err := exec.Command(binary, append(strings.Fields(command), "--endpoints", s.endpoint, "--decode")...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) || strings.Contains(string(out), "managedFields") {
			t.Errorf("%s: %v, want %q and no managed fields in\n%s", command, err, want, out)
		}
	}
}
