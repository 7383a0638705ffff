package peerlist

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"holdfast/internal/config"
)

// The file is reached through links that are swapped, as in a volume of a ConfigMap.
func TestSourceFollowsItsFile(t *testing.T) {
	dir := t.TempDir()
	write := func(text string) {
		version, err := os.MkdirTemp(dir, "version")
		err = errors.Join(err, os.WriteFile(filepath.Join(version, "peers"), []byte(text), 0o600), os.Symlink(version, filepath.Join(dir, "next")),
			os.Rename(filepath.Join(dir, "next"), filepath.Join(dir, "..data")))
		if err != nil {
			t.Fatal(err)
		}
	}
	c := &config.Config{PeersFile: filepath.Join(dir, "peers")}
	if _, err := NewSource(c, vfs.Default, zap.NewNop()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without a file: %v", err)
	}
	write("b # the second\r\na,\n")
	if err := os.Symlink("..data/peers", c.PeersFile); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		s, err := NewSource(c, vfs.Default, zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		expect := func(hosts, problem string) {
			t.Helper()
			urls, err := s.URLs()
			got := strings.NewReplacer("https://", "", ":2380", "").Replace(strings.Join(urls, " "))
			if got != hosts || (err == nil) != (problem == "") || err != nil && !strings.Contains(err.Error(), problem) {
				t.Errorf("the list is %q (%v), not %q (%s)", got, err, hosts, problem)
			}
			time.Sleep(SettleTime)
		}
		expect("", "a second time")
		expect("a b", "")
		write("a") // a file that is being written
		expect("a b", "")
		write("a,b,c")
		expect("a b", "")
		expect("a b c", "")
		write("")
		expect("a b c", "at least one")
		write(strings.Repeat(" ", config.MaxPeersFileBytes) + "a")
		expect("a b c", "larger than")
	})
}
