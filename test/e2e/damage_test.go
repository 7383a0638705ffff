package e2e

import (
	"fmt"
	"os"
	"path"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestDamageOnDisk checks that the binary refuses a damaged directory with an exit code and an
// explanation.
func TestDamageOnDisk(t *testing.T) {
	t.Parallel()
	s := startServer(t)
	c := client(t, s.Endpoint())
	for i := range 50 {
		if _, err := c.Put(within(t), fmt.Sprint("key", i), strings.Repeat("v", 500)); err != nil {
			t.Fatal(err)
		}
	}
	_, err := c.Get(within(t), "key", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	s.Stop()
	name := newestSegment(t, s.DataDir())
	content, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	content[4096+600] ^= 4 // in the first records after the header
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}
	r := serveOnce(t, "--data-dir", s.DataDir())
	if r.Code != 1 || !strings.Contains(r.Stderr, path.Base(name)) || !strings.Contains(r.Stderr, "offset") {
		t.Errorf("exit code %d:\n%s", r.Code, r.Stderr)
	}
	mustPrint(t, run(t, "inspect", "wal", "--data-dir", s.DataDir()), 1, "DAMAGED", path.Base(name))
	mustPrint(t, run(t, "inspect", "wal", "--cut", "--data-dir", s.DataDir()), 0, "Nothing has been changed")
	mustPrint(t, run(t, "inspect", "store", "--check", "--data-dir", s.DataDir()), 0, "The store is whole.")
}
