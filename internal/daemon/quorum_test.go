package daemon_test

import (
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/internal/feature/recovery/takeover"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/hardware"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// The main site is lost while it gives up its votes. The new voters cannot elect a leader, and a recovery is possible.
func TestMainSiteIsLostInJointConfiguration(t *testing.T) {
	for name, observers := range map[string]int{"three new voters": 3, "one new voter": 1} {
		membertest.RunVirtual(t, name, func(t *testing.T) {
			c := startSites(t, 3, observers)
			survivor := c.second[0]
			c.change(survivor, holdfastpb.Operation_MAKE_VOTER, c.second...)
			time.Sleep(10 * time.Second)
			c.UnevenLinks(hardware.Latency{Min: 35 * time.Millisecond}) // so the last step takes a while
			api := holdfastpb.NewClusterClient(c.Client(survivor).ActiveConnection())
			demotion := changeOf(holdfastpb.Operation_MAKE_OBSERVER, c.main...)
			go func() { _, _ = api.Change(t.Context(), demotion) }() // the configuration shows the outcome
			isJoint := func(m *membertest.Member) bool { return m.Node().Voters().Joint() }
			for waited := 0; !slices.ContainsFunc(c.second, isJoint) && waited < 10_000; waited++ {
				time.Sleep(time.Millisecond)
			}
			c.cut(c.main, c.second)
			time.Sleep(10 * time.Second)
			if !isJoint(survivor) {
				t.Fatal("the change has ended before the loss")
			}
			c.shows(survivor, "Health:unavailable", "Finding:no-quorum", "a majority of the former voters")
			c.recoverAt(survivor)
			c.rejoin(c.second[1:]...)
			c.roles(c.second, nil)
		})
	}
}

// --force-new-cluster at a member that is merely cut off is refused (V2). Just after a real loss, it only waits.
func TestForceBesideMemberWithLeader(t *testing.T) {
	for name, lost := range map[string]bool{"the voters serve": false, "the voters are lost": true} {
		membertest.RunVirtual(t, name, func(t *testing.T) {
			c := startSites(t, 1, 2)
			forced := c.second[0]
			forced.End()
			c.cut(c.main, c.second[:1])
			if lost {
				c.Net.HealAll() // so that the survey does not wait for the voter
				c.main[0].Kill()
			}
			forced.Config.ForceNewCluster = true
			if !lost {
				wantRefusal(t, forced.Try(), "--force-new-cluster was refused")
				return
			}
			c.Start(forced)
			c.MustRead(c.Client(forced), "greeting", "hello")
		})
	}
}

// All survivors have new addresses. One is recovered, and the other rejoins as an observer.
func TestRecoveryAtNewAddresses(t *testing.T) { membertest.Virtual(t, testRecoveryAtNewAddresses) }

func testRecoveryAtNewAddresses(t *testing.T) {
	c := startSites(t, 1, 2)
	survivor, other := c.second[0], c.second[1]
	c.end(c.Members...)
	list, err := os.ReadFile(filepath.Join(c.dir, "peers"))
	c.must(err)
	text := string(list)
	for _, m := range c.second {
		before := m.PeerAddress
		m.PeerAddress = m.FreeAddress()
		text = strings.Replace(text, before, m.PeerAddress, 1)
		for _, urls := range [][]url.URL{m.Config.ListenPeerURLs, m.Config.InitialAdvertisePeerURLs} {
			for i := range urls {
				urls[i].Host = m.PeerAddress
			}
		}
	}
	servertest.WriteFile(t, c.dir, "peers", []byte(text))
	c.Start(other)
	_, err = c.plan(survivor, takeover.Choice{DiscardNewer: true})
	wantRefusal(t, err, "add --new-addresses")

	survivor.Config.NewAddresses = true
	if p := c.recoverAt(survivor); !slices.Equal(p.Moved, []string{other.Name}) || len(p.Unlisted) > 0 {
		t.Errorf("the proposal is %+v", p)
	}
	c.rejoin(other)
	c.roles(c.second[:1], c.second[1:])
	c.change(survivor, holdfastpb.Operation_MAKE_VOTER, other)
	survivor.End()
	survivor.Config.NewAddresses = false
	c.Start(survivor, c.main[0])
	c.roles(c.second, c.main)
}
