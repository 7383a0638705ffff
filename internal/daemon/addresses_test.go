package daemon_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/daemon"
	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/testkit/membertest"
)

// launchAt starts members with the addresses that the cluster's members have now.
func launchAt(c *membertest.Cluster, members []*membertest.Member, flags ...string) {
	for _, m := range members {
		c.Configure(m, append([]string{membertest.InitialCluster(c.Members...)}, flags...)...)
		m.Launch()
	}
}

// awaitAddresses waits until the launched members serve, and each lists all of them at their present addresses.
func awaitAddresses(c *membertest.Cluster) {
	c.T.Helper()
	for _, m := range c.Members {
		if err := m.Await(); err != nil {
			c.T.Fatalf("%s: %v", m.Name, err)
		}
	}
	for _, m := range c.Members {
		c.Eventually("record the addresses", func(ctx context.Context) error {
			members, err := m.Node().Members(ctx, true)
			recorded := map[uint64][]string{}
			for _, one := range members {
				recorded[uint64(one.ID)] = one.PeerURLs
			}
			for _, other := range c.Members {
				if !slices.Equal(recorded[other.ID()], []string{"http://" + other.PeerAddress}) {
					return fmt.Errorf("%s has %v (%v)", m.Name, recorded, err)
				}
			}
			return nil
		})
	}
}

// With --new-addresses a cluster keeps every acknowledged write, whichever members move or exchange their addresses,
// although one member lags and the power fails before, during and after the change.
func TestNewAddresses(t *testing.T) {
	// The numbers are the members' next machines. They begin on 0, 1 and 2.
	for seed, machines := range [][]int{{3, 4, 5}, {0, 3, 4}, {1, 2, 0}, {0, 2, 1}, {1, 2, 3}} {
		if leftOut(fmt.Sprint(machines), "[1 2 3]") { // it has both a new and an exchanged address
			continue
		}
		membertest.RunVirtual(t, fmt.Sprint(machines), func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			c := membertest.StartCluster(t, 3)
			written := 0
			write := func(members ...*membertest.Member) {
				client := c.Client(members...)
				for range 5 {
					c.Put(client, fmt.Sprint("key", written), fmt.Sprint(written))
					written++
				}
				_ = client.Close()
			}
			cutPower := func(members ...*membertest.Member) {
				for _, m := range members {
					m.PowerCut()
				}
			}
			write(c.Members...)
			lagging := c.Members[random.IntN(3)]
			cutPower(lagging)
			write(c.Others(lagging)...)
			cutPower(c.Others(lagging)...)

			var places []membertest.Member
			for _, m := range slices.Concat(c.Members, membertest.NewCluster(t, 3).Members) {
				places = append(places, *m)
			}
			for i, m := range c.Members {
				to := places[machines[i]]
				m.Host, m.PeerAddress, m.ClientAddress = to.Host, to.PeerAddress, to.ClientAddress
			}
			majority := []*membertest.Member{lagging, c.Others(lagging)[0]}
			launchAt(c, majority, "--new-addresses")
			write(majority...)
			launchAt(c, c.Others(majority...), "--new-addresses")
			time.Sleep(time.Duration(random.IntN(2000)) * time.Millisecond)
			cutPower(c.Members...)
			launchAt(c, c.Members, "--new-addresses")
			awaitAddresses(c)
			write(c.Members...)

			cutPower(c.Members...)
			launchAt(c, c.Members)
			awaitAddresses(c)
			for _, m := range c.Members {
				client := c.Client(m)
				for n := range written {
					c.MustRead(client, fmt.Sprint("key", n), fmt.Sprint(n))
				}
			}
		})
	}
}

// A member takes the address of a dead one. The verdict names the dead id, and the change ends without the flag.
func TestNewAddressOfDeadMember(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := &listedCluster{Cluster: membertest.StartCluster(t, 3)}
		stays, moves, dead := c.Members[0], c.Members[1], c.Members[2]
		id := dead.ID()
		c.end(c.Members...)
		moves.Host, moves.PeerAddress, moves.ClientAddress = dead.Host, dead.PeerAddress, dead.ClientAddress
		c.Members = c.Members[:2]
		launchAt(c.Cluster, c.Members, "--new-addresses")
		c.serve(c.Members...)
		time.Sleep(refusalsTime)
		c.verdictSays(stays, fmt.Sprintf("member remove %x", id))
		moves.PowerCut()
		stays.Stop()
		launchAt(c.Cluster, c.Members)
		c.serve(c.Members...)
		client := c.Client(stays)
		c.Eventually("remove the dead member", func(ctx context.Context) error {
			_, err := client.MemberRemove(ctx, id)
			return err
		})
		awaitAddresses(c.Cluster)
	})
}

// Each mistake around a new address is named, and no copy of a running member takes its place.
func TestNewAddressMistakes(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		says := func(got any, want string) {
			t.Helper()
			if !strings.Contains(fmt.Sprint(got), want) {
				t.Errorf("%v lacks %q", got, want)
			}
		}
		c := membertest.StartCluster(t, 3)
		m, other := c.Members[0], c.Add("other")
		c.Configure(other, "--new-addresses")
		says(other.Try(), "mount its volume")
		other.FS = m.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
		says(other.Try(), remedy.StartEmpty.Summary())

		m.Stop()
		m.PeerAddress = m.FreeAddress()
		c.Configure(m, "--new-addresses", "--initial-advertise-peer-urls=http://localhost:2380")
		says(m.Try(), "set --initial-advertise-peer-urls")
		c.Configure(m)
		c.Start(m)
		says(m.Logs.FilterMessageSnippet("--new-addresses").All(), "--peer-urls=http://"+m.PeerAddress)
		_, metrics := membertest.Get(t, "http://"+m.ClientAddress+"/metrics")
		says(metrics, `holdfast_peer_urls_unrecorded{urls="http://`+m.PeerAddress+`"} 1`)

		o := daemon.Options{FS: vfs.NewMem(), Sizes: membertest.SmallFiles}
		o.Env.Listen = func(string, string) (net.Listener, error) { return nil, syscall.EADDRNOTAVAIL }
		_, err := daemon.Start(t.Context(), membertest.Settings(), o)
		says(err, "this machine does not have that address")
	})
}
