package daemon_test

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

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

// TestEarlierDirectoryIsUsed checks that a member finds the data that an earlier release has
// created with the same settings, and creates no other directory.
func TestEarlierDirectoryIsUsed(t *testing.T) {
	for title, x := range map[string]struct {
		directory string
		config    func(path string) daemon.Config
	}{
		"name: 010": {"8.holdfast", func(path string) daemon.Config {
			return fromFile(t, "name: 010\ninitial-cluster-token: 010")
		}},
		"data-dir: 1.10": {"1.1", func(string) daemon.Config { return fromFile(t, "data-dir: 1.10") }},
		"a carriage return": {"data\r", func(string) daemon.Config {
			return fromFile(t, "", "--data-dir=data\r", "--listen-client-urls=http://127.0.0.1:0", "--listen-peer-urls=http://127.0.0.1:0")
		}},
	} {
		t.Run(title, func(t *testing.T) {
			path := t.TempDir()
			unpackEarlier(t, filepath.Join(path, x.directory))
			t.Chdir(path)
			c := x.config(path)
			core, logs := observer.New(zap.WarnLevel)
			m := start(t, c, daemon.Options{Logger: zap.New(core)})
			got, err := testClient(t, m.ClientEndpoints()[0]).Get(within(t), "made-by")
			if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "earlier" {
				t.Errorf("%v: %v", err, got)
			}
			if err := m.Close(); err != nil {
				t.Error(err)
			}
			if n := logs.FilterMessageSnippet("an earlier release created").Len(); n != 1 {
				t.Errorf("%d warnings: %v", n, logs.All())
			}
			entries, err := os.ReadDir(".")
			if err != nil || len(entries) != 1 || entries[0].Name() != x.directory {
				t.Errorf("%v: there are %v", err, entries)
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

// TestEarlierTokenIsTaken checks that a member uses the token as interpreted by an earlier release
// if such a release has started the others.
func TestEarlierTokenIsTaken(t *testing.T) { membertest.Virtual(t, testEarlierTokenIsTaken) }

func testEarlierTokenIsTaken(t *testing.T) {
	c := membertest.NewCluster(t, 3)
	c.Token = "8"
	for _, m := range c.Members {
		c.Configure(m, membertest.InitialCluster(c.Members...))
	}
	last := c.Members[2]
	c.Start(c.Members[:2]...)
	file := "name: m3\ndata-dir: data\ninitial-cluster-token: 010\n" + strings.Replace(strings.TrimPrefix(membertest.InitialCluster(c.Members...), "--"), "=", ": ", 1) +
		"\nlisten-client-urls: http://" + last.ClientAddress + "\nlisten-peer-urls: http://" + last.PeerAddress + "\ninitial-advertise-peer-urls: http://" + last.PeerAddress +
		"\nheartbeat-interval: 50\nelection-timeout: 500\nblock-cache-bytes: 4MiB\n"
	var err error
	last.Config, _, err = config.Parse("holdfast", []string{"--config-file=f.yml"}, nil, func(string) ([]byte, error) { return []byte(file), nil })
	if err != nil {
		t.Fatal(err)
	}
	c.Start(last)
	c.Put(c.Client(last), "by", "the last")
}

// TestEarlierDiscoveryTokenIsTaken checks the same for a discovery token if nothing is prepared for
// the configured one.
func TestEarlierDiscoveryTokenIsTaken(t *testing.T) {
	t.Parallel()
	registry := start(t, settings(), inMemory(vfs.NewMem())).ClientEndpoints()[0]
	other := testClient(t, registry)
	if _, err := other.Put(within(t), "/_etcd/registry/8/_config/size", "1"); err != nil {
		t.Fatal(err)
	}
	m := start(t, fromFile(t, "discovery-token: 010\ndiscovery-endpoints: "+registry), inMemory(vfs.NewMem()))
	got, err := other.Get(within(t), "/_etcd/registry/8/members/", clientv3.WithPrefix())
	if err != nil || len(got.Kvs) != 1 {
		t.Errorf("%v: %v has registered %v", err, m.Describe(), got)
	}
}
