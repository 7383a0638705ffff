package e2e

import (
	"errors"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/launch"
)

// An observer that is merely cut off does not replace the cluster, because the one beside it hears the leader (V7).
func TestCutOffObserverIsNotRecoveredIntegration(t *testing.T) {
	atDistances(t, 1, 2, func(s *twoSites) {
		cutOff, beside := s.west[0], s.west[1]
		s.cutBetween(s.east, []*launch.Member{cutOff})
		cutOff.Kill()
		mustPrint(s.t, s.recover(cutOff, "--yes", "--discard-newer"), 1,
			beside.AdvertisedPeerURL(), "has just heard a leader", "try again in")
		if hasFile(cutOff, "RECOVERING") {
			s.t.Fatal("the refusal has left a plan")
		}
		s.east[0].Kill()
		s.takeOver(cutOff, "/app/recovered")
		s.awaitKey("/app/first", s.west...)
	}, 70, 300)
}

// As soon as "member roles" has succeeded, the old site may be switched off.
func TestSwitchNeedsNoOldSiteIntegration(t *testing.T) {
	atDistances(t, 2, 2, func(s *twoSites) {
		voters := strings.Join(namesOf(s.west), ",")
		mustPrint(s.t, s.run(s.west[0], "member", "roles", "--voters="+voters, "--wait=3m"), 0)
		s.cutBetween(s.east, s.west)
		for _, m := range s.east {
			m.Kill()
		}
		s.put(s.west[0], "/app/switched")
		s.awaitKey("/app/first", s.west...)
	}, 70, 300)
}

// The first survivor dies before anybody has copied it. A watch that resumes at the second one misses nothing in
// silence (takeover.K3). That also holds for a cluster that was recovered a moment before.
func TestSecondRecoveryReusesNoRevisionIntegration(t *testing.T) {
	atDistances(t, 1, 3, func(s *twoSites) {
		s.east[0].Kill()
		s.takeOver(s.west[0], "/app/earlier")
		s.awaitRoles(s.west, nil)
		s.awaitKey("/app/earlier", s.west...)
		for _, m := range s.west {
			m.Kill()
		}
		first, second := s.west[1], s.west[2]
		// The plan of the second survivor is older than everything that the first one does.
		mustPrint(s.t, s.recover(second, "--yes", "--discard-newer"), 0, "The plan is recorded")
		s.takeOver(first, "/app/at-first")
		seen := s.put(first, "/app/seen")
		first.Kill()
		s.check(second.Start())
		if revision := s.put(second, "/app/later"); revision <= seen || revision >= 1e14 {
			s.t.Fatalf("a client has seen revision %d, and the second recovery has reached %d", seen, revision)
		}
		client, err := clientv3.New(s.ClientConfig(second))
		s.check(err)
		defer client.Close()
		resumed := <-client.Watch(within(s.t), "/app/", clientv3.WithPrefix(), clientv3.WithRev(seen+1))
		if !errors.Is(resumed.Err(), rpctypes.ErrCompacted) {
			s.t.Errorf("the resumed watch gets %+v", resumed)
		}
	}, 70, 300)
}

// The procedure of sites.md for a survivor with a new address. The main site returns with its old list.
func TestSurvivorWithNewAddressIntegration(t *testing.T) {
	atDistances(t, 1, 2, func(s *twoSites) {
		old, other := s.west[0], s.west[1]
		list := old.InitialCluster
		for _, m := range s.Members {
			m.Kill()
		}
		moved, err := s.Add()
		s.check(err)
		moved.Name, moved.Dir, moved.State = old.Name, old.Dir, old.State
		moved.InitialCluster = strings.Replace(list, old.AdvertisedPeerURL(), moved.AdvertisedPeerURL(), 1)
		other.InitialCluster, s.east[0].InitialCluster = moved.InitialCluster, list
		s.check(other.Start())
		s.eventually(func() error { // only a member that answers becomes a voter
			_, err := s.read(other, true)
			return err
		})

		mustPrint(s.t, s.recover(moved, "--yes", "--discard-newer"), 1, "not for copies", "add --new-addresses")
		moved.Flags = append(moved.Flags, "--new-addresses")
		mustPrint(s.t, s.recover(moved, "--yes", "--discard-newer"), 0, "moves to "+moved.AdvertisedPeerURL())
		s.check(moved.Start())
		s.put(moved, "/app/moved")
		s.awaitLog(moved, "the cluster has recorded this member's peer URLs")
		s.start(s.east)
		s.awaitRoles([]*launch.Member{moved, other}, s.east)
		s.awaitKey("/app/first", moved, other, s.east[0])
		s.awaitKey("/app/moved", moved, other, s.east[0])
	}, 70, 300)
}
