package month

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"holdfast/internal/daemon"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/tlsconf"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// cluster is the members, and what their operator has. It does not use membertest.Cluster, which keeps files, log lines
// and closed connections on the heap.
type cluster struct {
	t         *testing.T
	dir       string
	endpoints []string
	root      *clientv3.Client
	noise     *rand.ChaCha8
}

// startCluster starts members as docs/operations/install.md does, and adds the user app.
func startCluster(t *testing.T, size int) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), noise: rand.NewChaCha8([32]byte{})}
	connectCommands(t)
	c.run("secret", "new", c.path("secret"))
	c.run("key", "new", c.path("key"))
	var peers []string
	for i := range size {
		peers = append(peers, fmt.Sprintf("m%d=%s", i, c.freeURL()))
		c.endpoints = append(c.endpoints, c.freeURL())
	}
	var starting errgroup.Group
	for i, endpoint := range c.endpoints {
		name := fmt.Sprint("m", i)
		config := c.config("--name="+name, "--data-dir="+c.path(name), "--peers="+strings.Join(peers, ","),
			"--listen-client-urls="+endpoint, "--advertise-client-urls="+endpoint,
			"--auto-compaction-retention=1h", "--archive="+c.path("archive"),
			"--audit-log="+c.path(name+"-audit.log"), `--log-rotation-config-json={"maxsize": 1}`)
		starting.Go(func() error {
			_, err := membertest.Try(t, config, c.options())
			return err
		})
	}
	c.must(starting.Wait())
	c.ask("user", "add", "root", "--no-password")
	c.ask("user", "add", "app:password")
	c.ask("role", "add", "app")
	c.ask("role", "grant-permission", "app", "readwrite", "/", "--prefix")
	c.ask("user", "grant-role", "app", "app")
	c.ask("auth", "enable")
	c.root = c.connect(nil, c.endpoints...)
	return c
}

// config returns the settings of a member. Its caches are so small that they fill on the first day. Its scrub is slow,
// so that it lasts as long as that of a larger store.
func (c *cluster) config(flags ...string) daemon.Config {
	config, err := daemon.ParseConfig(append(flags, "--secret-file="+c.path("secret"), c.keyFlag(), "--bcrypt-cost=4",
		fmt.Sprint("--heartbeat-interval=", tick.Milliseconds()),
		fmt.Sprint("--election-timeout=", 5*tick.Milliseconds()),
		"--cache-bytes=1MiB", "--block-cache-bytes=6MiB", "--watch-cache-bytes=64KiB", "--scrub-bytes=256KiB")...)
	c.must(err)
	return config
}

// options makes the member replace its files and its certificate several times a day.
func (c *cluster) options() daemon.Options {
	return daemon.Options{
		Sizes: wiring.Sizes{SegmentBytes: 1 << 20, MemTableBytes: 1 << 20, FlushLogBytes: 1 << 20,
			KeepLogBytes:    1 << 20,
			ArchiveInterval: tick},
		Env: daemon.Environment{CertificateLife: 18 * time.Hour, Clock: coarseClock{clock.System()}},
		FS:  unsyncedDisk{vfs.Default},
	}
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }
func (c *cluster) keyFlag() string         { return "--encryption-key=" + c.path("key") }
func (c *cluster) freeURL() string         { return "https://" + servertest.FreeAddress(c.t) }

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("%s: %v", time.Now().UTC().Format("day 002, 15:04"), err)
	}
}

// soon returns the context of a request. Unlike servertest.Within, it leaves nothing on the heap.
func (c *cluster) soon() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	time.AfterFunc(30*time.Second, cancel)
	return ctx
}

// randomValue returns a value that does not compress.
func (c *cluster) randomValue(size int) string {
	value := make([]byte, size)
	_, _ = c.noise.Read(value) // it cannot fail
	return string(value)
}

// clientConfig returns the settings of a client. Without a login it is root.
func (c *cluster) clientConfig(login *clientv3.AuthConfig, endpoints ...string) clientv3.Config {
	config, err := tlsconf.NewClientConfig(&clientv3.ConfigSpec{Endpoints: endpoints, Auth: login,
		Secure: &clientv3.SecureConfig{Cacert: tlsconf.WithSecret("", c.path("secret"))}}, nil)
	c.must(err)
	config.Logger = zap.NewNop()
	return *config
}

func (c *cluster) connect(login *clientv3.AuthConfig, endpoints ...string) *clientv3.Client {
	client, err := membertest.Connect(c.t, c.clientConfig(login, endpoints...))
	c.must(err)
	return client
}

// metrics returns the series of a member, by their names with labels.
func (c *cluster) metrics(endpoint string) map[string]float64 {
	response, err := membertest.HTTP(c.t, c.clientConfig(nil).TLS).Get(endpoint + "/metrics")
	c.must(err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	c.must(err)
	series := map[string]float64{}
	for line := range strings.Lines(string(page)) {
		if blank := strings.LastIndexByte(line, ' '); line[0] != '#' {
			series[line[:blank]], err = strconv.ParseFloat(strings.TrimSpace(line[blank:]), 64)
			c.must(err)
		}
	}
	return series
}
