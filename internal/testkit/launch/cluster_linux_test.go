package launch

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/hardware"
)

func TestMain(m *testing.M) {
	hardware.Init()
	os.Exit(m.Run())
}

func check(t *testing.T, err error) {
	t.Helper()
	if errors.Is(err, ErrUnavailable) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func awaitFelt(t *testing.T, o *Outage) {
	t.Helper()
	check(t, retry(t.Context(), func(context.Context) error {
		felt, err := o.Felt()
		check(t, err)
		if !felt {
			return errors.New("the fault is not felt")
		}
		return nil
	}))
}

// A cluster refuses what it cannot do, and reports the member that has ended while the others wait.
func TestMistakes(t *testing.T) {
	refused := func(want string) func(any, error) {
		return func(_ any, err error) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
		}
	}
	script := Server{Name: "script", Command: func(m *Member) []string {
		if m.Name == "m2" {
			return []string{"sh", "-c", "echo no such flag; exit 3"}
		}
		return []string{"sleep", "600"}
	}}
	config := Config{Server: script, Size: 3, Dir: t.TempDir()}
	c, err := NewCluster(config)
	check(t, err)
	defer c.Close()
	refused("script m2 has ended by itself: exit status 3\nno such flag")(nil, c.Start(t.Context()))
	refused("runs already")(nil, c.Members[0].Start())
	refused(`no fault "flood"`)(FaultsNamed("flood"))
	faults, err := FaultsNamed("leader-log", "damaged-store", "all-killed")
	check(t, err)
	for i, want := range []string{"Config.Faults", "no file yet", "ended by itself"} {
		refused(want)(faults[i].Begin(t.Context(), c))
	}
	for want, h := range map[string]Hardware{
		"floppy": {Disk: "floppy"}, "modem": {Links: "modem"}, "relays": {Links: "zones", Relayed: true},
	} {
		config.Hardware = h
		refused(want)(NewCluster(config))
	}
}

// Servers, hardware and faults combine: each fault has its effect, and after its healing all members have all keys.
func TestCombinationsIntegration(t *testing.T) {
	debian := func() (Server, error) { return EtcdVersion(DebianEtcd) }
	uneven := hardware.Around(time.Millisecond)
	for name, test := range map[string]struct {
		server   func() (Server, error)
		hardware Hardware
		faults   string
	}{
		"rootless": {ThisBuild, Hardware{Sync: uneven, RoundTrip: uneven},
			"leader-cut leader-log failed-sync paused all-killed damaged-restart"},
		"loopback": {ThisBuild, Hardware{}, "follower-store leader-cut leader-mtu vanished damaged-store"},
		"etcd":     {debian, Hardware{Disk: "good-volume", Links: "zones"}, "leader-cut loss follower-log vanished"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, err := test.server()
			check(t, err)
			faults, err := FaultsNamed(strings.Fields(test.faults)...)
			check(t, err)
			config := Config{Server: server, Hardware: test.hardware, Faults: faults, Size: 3, Dir: t.TempDir()}
			c, err := StartCluster(t.Context(), config)
			check(t, err)
			defer func() { check(t, c.Close()) }()
			values := fill(t, c)
			for _, f := range faults {
				t.Log(f.Label)
				suffer(t, c, f)
				for _, m := range c.Members {
					check(t, retry(t.Context(), func(ctx context.Context) error { return read(ctx, c, m, values) }))
				}
			}
			if disk := c.Members[0].Device(); disk != nil {
				if counts, err := disk.Counters(); err != nil || counts.Flushes == 0 || c.Sites().Bytes() == 0 {
					t.Errorf("the hardware is not used: %+v, %v, %d bytes sent", counts, err, c.Sites().Bytes())
				}
			}
		})
	}
}

func call(ctx context.Context, c *Cluster, m *Member, op clientv3.Op) (clientv3.OpResponse, error) {
	client, err := clientv3.New(c.ClientConfig(m))
	if err != nil {
		return clientv3.OpResponse{}, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	return client.Do(ctx, op)
}

// fill writes keys, and returns their values in the order of the keys.
func fill(t *testing.T, c *Cluster) (values []string) {
	var puts []clientv3.Op
	for i := range 100 {
		value := make([]byte, 900)
		_, _ = rand.Read(value) // it never fails
		values = append(values, string(value))
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("key/%03d", i), values[i]))
	}
	check(t, retry(t.Context(), func(ctx context.Context) error {
		_, err := call(ctx, c, c.Members[0], clientv3.OpTxn(nil, puts, nil))
		return err
	}))
	return values
}

var readKeys = clientv3.OpGet("key/", clientv3.WithPrefix())

func read(ctx context.Context, c *Cluster, m *Member, want []string) error {
	r, err := call(ctx, c, m, readKeys)
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", m, err, m.LogTail())
	}
	var values []string
	for _, kv := range r.Get().Kvs {
		values = append(values, string(kv.Value))
	}
	if !slices.Equal(values, want) {
		return fmt.Errorf("%s has other values", m)
	}
	return nil
}

// suffer begins a fault, waits for its effect while a client works, and heals it.
func suffer(t *testing.T, c *Cluster, f Fault) {
	check(t, c.LeaderFirst(t.Context()))
	hit := c.Members[f.Hits]
	if f.ColdStore {
		AllowFirstScan(t.Context())
		check(t, hit.Stop(syscall.SIGTERM))
		check(t, c.Start(t.Context()))
	}
	logged := len(hit.Log())
	outage, err := f.Begin(t.Context(), c)
	check(t, err)

	ctx, stop := context.WithCancel(t.Context())
	var client sync.WaitGroup
	defer client.Wait()
	defer stop()
	client.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) { // its calls may fail
			_, _ = call(ctx, c, hit, clientv3.OpPut("large", strings.Repeat("x", 4000)))
			_, _ = call(ctx, c, hit, readKeys)
		}
	})
	awaitFelt(t, outage)
	switch f.Name {
	case "leader-cut", "paused", "vanished":
		others := &Cluster{Members: slices.Clone(c.Members[1:])}
		check(t, others.LeaderFirst(ctx))
	case "damaged-store", "damaged-restart":
		check(t, retry(ctx, func(context.Context) error {
			if !strings.Contains(hit.Log()[logged:], "checksum") {
				return fmt.Errorf("the member has not found the damage:\n%s", hit.LogTail())
			}
			return nil
		}))
	}
	stop()
	check(t, outage.Heal())
	check(t, c.Start(t.Context()))
}
