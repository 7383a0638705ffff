package kubelettest

import (
	"fmt"
	"strings"
	"testing"
)

// TestLifeOfACluster: by the manual's commands a cluster is installed, upgraded, repaired and grown.
// No acknowledged write is lost, and changes that would lose the majority are refused.
func TestLifeOfACluster(t *testing.T) {
	s := newSite(t)
	s.says(s.follow("Install"), "https://holdfast-2.holdfast-members."+s.namespace+".svc:2379")
	s.healthy(3)
	if !s.has("--auto-compaction-retention=1h") {
		t.Error("a new installation does not compact")
	}
	s.refused(upgrade+"--set settings.auto-compaction-retension=1h", "settings.auto-compaction-retension is not a setting")
	s.refused(upgrade+"--set replicas=1", "replicas=1 would lose the majority")
	s.refused("helm upgrade holdfast packaging/helm --set replicas=5", "Add --reuse-values")

	s.rolls(3, func() { s.follow("Upgrade") })
	s.follow("A snapshot")
	s.sh("holdfast snapshot restore before-upgrade.db --data-dir=restored")

	fewest := s.watchMembers()
	lost := s.volume("data-holdfast-1")
	s.follow("Repair a member")
	s.healthy(3)
	if now := s.volume("data-holdfast-1"); now == lost || fewest() != 2 {
		t.Errorf("holdfast-1 has the volume %s after %s, and %d members were up", now, lost, fewest())
	}

	s.undisturbed(func() {
		s.follow("Grow and shrink")
		s.healthy(5)
	})
}

// TestUpgradeWhileAMemberIsDown: the chart refuses to restart the others, and a bad image stops at one member.
func TestUpgradeWhileAMemberIsDown(t *testing.T) {
	s := newSite(t)
	s.sh(install)
	s.healthy(3)
	s.halt("holdfast-0")
	s.serves(2)
	s.undisturbed(func() {
		s.refused(upgrade+"--set-string image.tag=2", "while these are not ready: holdfast-0")
		s.refused(upgrade+"--set replicas=2", "only 1 of those that stay are ready")
		s.refused(upgrade+"--set tls.enabled=false", "tls.enabled must stay true")
		s.refused(upgrade+"--set survivor=holdfast-1", "holdfast-1 is ready")
		s.refused(s.eviction("holdfast-1"), "disruption budget")
		s.sh(upgrade + "--set backup.enabled=true") // restarts nobody
		s.sh(upgrade + "--set-string image.tag=2 --set updateStrategy=OnDelete")
		s.refused(upgrade+"--set updateStrategy=RollingUpdate", "while these are not ready: holdfast-0")
		s.sh("kubectl delete pod holdfast-0")
		s.healthy(3)
	})

	fewest := s.watchMembers()
	s.sh(upgrade + "--set updateStrategy=RollingUpdate --set-string image.tag=missing")
	s.serves(2)
	s.refused("kubectl rollout status statefulset/holdfast --timeout=10s", "timed out")
	s.sh(upgrade + "--set-string image.tag=2")
	s.sh("kubectl rollout status statefulset/holdfast")
	s.healthy(3)

	s.sh(upgrade + "--set settings.election-timeout=never")
	s.serves(2)
	s.sh("helm rollback holdfast")
	s.healthy(3)
	if fewest() != 2 {
		t.Errorf("%d members were up at one moment", fewest())
	}
}

// TestShrink: from five members to three and back. Until the cluster has removed the two, it cannot spare another.
func TestShrink(t *testing.T) {
	s := newSite(t)
	s.sh(install + "--set replicas=5,settings.peers-remove-after=20s")
	s.healthy(5)
	s.refused(upgrade+"--set replicas=2", "the cluster has 5 members, of which 3 must run")
	s.refused(upgrade+"--set replicas=3 --set-string image.tag=2", "still counts 5 of them")
	s.sh(upgrade + "--set replicas=3")
	s.serves(3)
	s.sh(upgrade) // changes nothing, and forgets nothing
	s.refused(upgrade+"--set replicas=2", "the cluster has 5 members")
	s.refused(upgrade+"--set-string image.tag=2", "still counts 5 of them")
	s.healthy(3)
	s.rolls(3, func() {
		s.sh("until " + upgrade + "--set-string image.tag=2; do sleep 10; done") // two minutes after the removal is due
	})
	s.undisturbed(func() {
		s.sh(upgrade + "--set replicas=5") // the two come back with their old volumes
		s.healthy(5)
	})
}

// TestFromOneToSeven: a single member grows, also together with a change that restarts it. Three of seven lose their volumes at once.
func TestFromOneToSeven(t *testing.T) {
	s := newSite(t)
	s.sh(install + "--set replicas=1")
	s.healthy(1)
	s.sh(upgrade + "--set replicas=3 --set-string image.tag=2")
	s.sh("kubectl rollout status statefulset/holdfast")
	s.healthy(3)
	s.undisturbed(func() {
		s.sh(upgrade + "--set replicas=7")
		s.healthy(7)
	})
	s.lose(0, 3, 6)
	s.healthy(7)
}

// TestClusterStateExisting: with that value, which restarts nobody, the only member does not come back with an empty store.
func TestClusterStateExisting(t *testing.T) {
	s := newSite(t)
	s.sh(install + "--set replicas=1")
	s.healthy(1)
	s.undisturbed(func() {
		s.sh(upgrade + "--set clusterState=existing")
		s.healthy(1)
	})
	s.lose(0)
	s.sh("kubectl wait --for=create pod/holdfast-0 --timeout=2m")
	s.sh("kubectl wait --for=jsonpath={.status.phase}=Running pod/holdfast-0 --timeout=2m")
	s.refused("kubectl wait --for=condition=Ready pod/holdfast-0 --timeout=10s", "timed out")
}

// lose deletes the volumes and pods of members.
func (s *site) lose(numbers ...int) {
	s.t.Helper()
	var claims, pods string
	for _, n := range numbers {
		claims, pods = claims+fmt.Sprint(" data-holdfast-", n), pods+fmt.Sprint(" holdfast-", n)
	}
	s.sh("kubectl delete --wait=false pvc" + claims + "; kubectl delete pod" + pods)
}

// TestLostMajority: two emptied members do not serve an empty store, and the manual's steps recover the third one's data.
func TestLostMajority(t *testing.T) {
	s := newSite(t)
	s.sh(install)
	s.healthy(3)
	s.ledger.pause(true) // the survivor has what it has compared
	s.await(patience, func() error { return s.ledger.compare(s.find("holdfast-1")) })
	resume := s.halt("holdfast-1")
	s.lose(0, 2)
	s.ledger.pause(false)
	s.refused("kubectl wait --for=condition=Ready pod --selector=app=holdfast --timeout=5s", "timed out")
	if ready := s.members(isReady); len(ready) > 0 {
		t.Fatalf("%s is ready", ready[0].Name)
	}
	resume()
	for _, command := range s.manual("The majority is lost") {
		if strings.HasPrefix(command, "kubectl delete pvc") {
			s.refused(upgrade+"--set survivor=", "data-holdfast-0 belongs to the cluster before")
		}
		s.sh(command)
	}
	s.healthy(3)
}

// TestWithoutTLS: the manual's steps add and replace a member by hand, and they finish.
func TestWithoutTLS(t *testing.T) {
	s := newSite(t)
	s.sh(install + "--set tls.enabled=false")
	s.healthy(3)
	s.refused(upgrade+"--set replicas=5", "holdfast member add")
	s.refused(upgrade+"--set replicas=2", "holdfast member remove")
	s.undisturbed(func() {
		s.follow("Add a member without TLS")
		s.healthy(4)
	})
	id := func(name string) string {
		for line := range strings.Lines(s.sh("kubectl exec holdfast-0 -- holdfast member list")) {
			if strings.Contains(line, " "+name+",") {
				return strings.Split(line, ",")[0]
			}
		}
		return "none"
	}
	for _, command := range s.manual("Replace a member without TLS") {
		s.sh(strings.Replace(command, "$ID", id("holdfast-1"), 1))
	}
	s.healthy(4)
	s.sh("kubectl exec holdfast-0 -- holdfast member remove " + id("holdfast-3"))
	s.awaitReady(3)
	s.sh(upgrade + "--set replicas=3")
	s.healthy(3)
}

// TestManifest: the file for kubectl makes a cluster.
func TestManifest(t *testing.T) {
	s := newSite(t)
	s.sh("kubectl apply -f packaging/kubernetes/statefulset.yaml")
	s.healthy(3)
}
