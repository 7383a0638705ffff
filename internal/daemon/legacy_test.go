package daemon_test

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"holdfast/internal/config"
	"holdfast/internal/daemon"
	"holdfast/internal/testkit/membertest"
)

// unpackEarlier unpacks a data directory of an earlier release to path. It was created with "name:
// 010" and "initial-cluster-token: 010" in a file, which that release read as 8. It has the key
// made-by.
func unpackEarlier(t *testing.T, path string) {
	t.Helper()
	packed, err := os.Open("testdata/earlier/010.tar.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer packed.Close()
	unpacked, err := gzip.NewReader(packed)
	if err != nil {
		t.Fatal(err)
	}
	files := tar.NewReader(unpacked)
	for {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		name := filepath.Join(path, strings.TrimPrefix(header.Name, "8.holdfast"))
		if header.Typeflag == tar.TypeDir {
			err = os.MkdirAll(name, 0o700)
		} else if content, readErr := io.ReadAll(files); readErr != nil {
			err = readErr
		} else {
			err = os.WriteFile(name, content, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// fromFile returns the configuration in a file, with free ports.
func fromFile(t *testing.T, content string, flags ...string) daemon.Config {
	t.Helper()
	read := func(string) ([]byte, error) {
		return []byte(content + "\nlisten-client-urls: http://127.0.0.1:0\nlisten-peer-urls: http://127.0.0.1:0\nblock-cache-bytes: 4MiB\n"), nil
	}
	if content != "" {
		flags = append(flags, "--config-file=f.yml")
	}
	c, _, err := config.Parse("holdfast", flags, nil, read)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// A member does not start empty beside the data that release 0.1.0 has stored under the same settings. Each way that the
// refusal names works.
func TestMisreadDirectoryIsNotBypassed(t *testing.T) {
	const number = "name: 010\ninitial-cluster-token: 010"
	for _, x := range []struct {
		directory, settings string
		renameTo, mended    string // what the operator does
		keys                int
	}{
		{"8.holdfast", number, "", number + "\ndata-dir: 8.holdfast", 1},
		{"8.holdfast", number, "010.holdfast", number, 1},
		{"8.holdfast", number, "", number + "\ndata-dir: 010.holdfast/", 0},
		{"1.1", "data-dir: 1.10", "", "data-dir: 1.1", 1},
		{"data\r", `data-dir: "data\r"`, "data", `data-dir: "data\r"`, 1},
	} {
		t.Run(x.mended, func(t *testing.T) {
			parent := t.TempDir()
			unpackEarlier(t, filepath.Join(parent, x.directory))
			t.Chdir(parent)
			m, err := daemon.Start(within(t), fromFile(t, x.settings), daemon.Options{Logger: zap.NewNop()})
			if err == nil {
				_ = m.Close()
				t.Fatal("the member has started empty")
			}
			if !strings.Contains(err.Error(), strconv.Quote(x.directory)) {
				t.Fatal(err)
			}
			if entries, err := os.ReadDir("."); err != nil || len(entries) != 1 {
				t.Fatalf("after the refusal there are %v, %v; mv would move the data into the new one", entries, err)
			}
			if x.renameTo != "" {
				if err := os.Rename(x.directory, x.renameTo); err != nil {
					t.Fatal(err)
				}
			}
			m = start(t, fromFile(t, x.mended), daemon.Options{Logger: zap.NewNop()})
			got, err := testClient(t, m.ClientEndpoints()[0]).Get(within(t), "made-by")
			if err != nil || len(got.Kvs) != x.keys {
				t.Errorf("%v: %v", err, got)
			}
			if err := m.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestNewDirectoryIsAsTyped checks that new members use the directory and the token exactly as
// configured, also if another member's directory has the earlier name.
func TestNewDirectoryIsAsTyped(t *testing.T) { membertest.Virtual(t, testNewDirectoryIsAsTyped) }

func testNewDirectoryIsAsTyped(t *testing.T) {
	fs := vfs.NewMem()
	identity := func(c daemon.Config) string {
		t.Helper()
		m := start(t, c, inMemory(fs))
		defer m.Close()
		return m.Describe()[1]
	}
	typed := identity(fromFile(t, "name: 010\ninitial-cluster-token: 010"))
	other := fs
	fs = vfs.NewMem()
	same := identity(fromFile(t, "", "--name=010", "--initial-cluster-token=010", "--listen-client-urls=http://127.0.0.1:0", "--listen-peer-urls=http://127.0.0.1:0"))
	fs = other
	_, typedCluster, _ := strings.Cut(typed, " of cluster ")
	_, sameCluster, _ := strings.Cut(same, " of cluster ")
	if typedCluster != sameCluster {
		t.Errorf("the file makes the cluster %q, the same text as a flag %q", typedCluster, sameCluster)
	}
	if _, err := fs.Stat("010.holdfast/FORMAT"); err != nil {
		t.Error(err)
	}
	identity(fromFile(t, "name: 8\ninitial-cluster-token: other"))
	if again := identity(fromFile(t, "name: 010\ninitial-cluster-token: 010")); again != typed {
		t.Errorf("beside the data of a member 8 it is another: %q, not %q", again, typed)
	}
}
