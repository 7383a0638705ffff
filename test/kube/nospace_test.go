package kube

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A fullCluster is a real kube-apiserver on a member whose space a controller uses up.
type fullCluster struct {
	*testing.T
	server  *server
	kubectl func(args ...string) ([]byte, error)
	file    string
}

// startFullCluster creates a Lease for leader election, and the deployment and the pod of the faulty controller.
func startFullCluster(t *testing.T, compaction time.Duration, flags ...string) *fullCluster {
	c := &fullCluster{T: t, server: startHoldfast(t, holdfast(t), flags...), file: filepath.Join(t.TempDir(), "object")}
	c.kubectl = startKubeAPIServer(t, c.server.endpoint, fmt.Sprint("--etcd-compaction-interval=", compaction))
	lease := `{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "scheduler"}}`
	if err := c.send("create", "/apis/coordination.k8s.io/v1/namespaces/default/leases", lease); err != nil {
		t.Fatal(err)
	}
	c.run("create", "deployment", "culprit", "--image=culprit")
	c.run("run", "culprit", "--image=culprit", `--overrides={"spec": {"nodeName": "node"}}`)
	return c
}

func (c *fullCluster) run(args ...string) {
	c.Helper()
	if _, err := c.kubectl(args...); err != nil {
		c.Fatalf("kubectl %v: %v", args, err)
	}
}

func (c *fullCluster) send(verb, path, object string) error {
	if err := os.WriteFile(c.file, []byte(object), 0o600); err != nil {
		return err
	}
	_, err := c.kubectl(verb, "--raw="+path, "--filename="+c.file)
	return err
}

// writeLarge creates or replaces a ConfigMap of 1 MB, and reports whether there was space for it.
func (c *fullCluster) writeLarge(verb, name string) bool {
	c.Helper()
	var data strings.Builder
	for data.Len() < 1e6 {
		data.WriteString(rand.Text())
	}
	path := "/api/v1/namespaces/default/configmaps"
	if verb == "replace" {
		path += "/" + name
	}
	err := c.send(verb, path, fmt.Sprintf(
		`{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": %q}, "data": {"a": %q}}`, name, &data))
	if err != nil && !strings.Contains(err.Error(), "database space exceeded") {
		c.Fatal(err)
	}
	return err == nil
}

// renewUntil renews the Lease every two seconds, as leader election does. No renewal may fail.
func (c *fullCluster) renewUntil(what string, done func() bool) {
	c.Helper()
	for began := time.Now(); time.Since(began) < 4*time.Minute; pause(c.Context(), 2*time.Second) {
		now := time.Now().UTC().Format("2006-01-02T15:04:05.000000Z")
		c.run("patch", "lease", "scheduler", fmt.Sprintf(`--patch={"spec": {"renewTime": %q}}`, now))
		if done() {
			return
		}
	}
	c.Fatalf("waited in vain for %s", what)
}

// ctl returns the output of a command of holdfast, whatever its exit code.
func (c *fullCluster) ctl(args ...string) string {
	out, _ := limitedCommand(c.T, holdfast(c.T), append(args, "--endpoints="+c.server.endpoint)...).CombinedOutput()
	return string(out)
}

func (c *fullCluster) stopCulprit() {
	c.run("scale", "deployment", "culprit", "--replicas=0")
	c.run("delete", "pod", "culprit", "--wait=false") // this updates the pod; its kubelet would then delete it
	c.run("delete", "pod", "culprit", "--force")
}

func skipUnlessAsked(t *testing.T) {
	if os.Getenv("KUBE_NOSPACE") == "" {
		t.Skip("by design: it takes minutes; make kube-nospace runs it")
	}
}

// A controller leaks objects up to the quota. Leader election and compactions go on, and kubectl cures the cluster.
func TestNoSpaceAfterLeak(t *testing.T) {
	skipUnlessAsked(t)
	c := startFullCluster(t, 15*time.Second, "--quota-backend-bytes=8000000")
	for i := 0; c.writeLarge("create", fmt.Sprint("leak-", i)); i++ {
		if i > 8 {
			t.Fatal("the leak is not refused")
		}
	}
	if status := c.ctl("status"); !strings.Contains(status, "/registry/configmaps/default/") {
		t.Errorf("status does not name the prefix:\n%s", status)
	}
	for range 2 {
		last := c.ctl("get", "compact_rev_key")
		c.renewUntil("a compaction", func() bool { return c.ctl("get", "compact_rev_key") != last })
	}
	c.stopCulprit()
	if alarms := c.ctl("alarm", "list"); !strings.Contains(alarms, "NOSPACE") {
		t.Errorf("the alarms are %q", alarms)
	}
	c.run("delete", "configmaps", "--all")
	c.renewUntil("space", func() bool { return c.writeLarge("create", "cured") })
}

// A controller rewrites one object until the history fills a small disk. Leader election goes on until the compactions
// of kube-apiserver have freed the disk.
func TestNoSpaceAfterRewrites(t *testing.T) {
	skipUnlessAsked(t)
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", dir).CombinedOutput(); err != nil {
		t.Skipf("a small file system cannot be mounted here (root can): %v: %s", err, out)
	}
	t.Cleanup(func() { _ = exec.Command("umount", "-l", dir).Run() })
	c := startFullCluster(t, time.Minute, "--data-dir="+dir+"/data")
	c.writeLarge("create", "rewritten")
	// The first refusals can end by themselves, when the log is truncated.
	for writes, refusals := 0, 0; refusals < 3; writes++ {
		if writes > 300 {
			t.Fatal("the disk does not fill")
		}
		if refusals++; c.writeLarge("replace", "rewritten") {
			refusals = 0
		} else {
			pause(t.Context(), time.Second)
		}
	}
	t.Log(c.ctl("status"))
	c.stopCulprit()
	c.renewUntil("space", func() bool { return c.writeLarge("create", "cured") })
}
