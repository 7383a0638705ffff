package kubelettest

import (
	"flag"
	"fmt"
	"testing"
)

var lastChart = flag.String("last-chart", "", "the chart of the last release, whose image has the tag last")

// TestFromLastRelease: an installation of the last release's chart and image goes to this build, back, and forward
// again. One member restarts at a time, and each has every acknowledged write. With TLS the cluster can then grow.
func TestFromLastRelease(t *testing.T) {
	for _, c := range []struct {
		name, values string
		tls          bool
	}{
		{"TLS", "--set backup.enabled=true", true},
		{"plain", "--set tls.enabled=false", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t)
			s.sh("helm install holdfast " + *lastChart + image + c.values + " --set-string image.tag=last")
			s.healthy(3)
			for _, step := range []struct{ command, tag string }{
				{upgrade + "--set-string image.tag=2", ":2"},
				{"helm rollback holdfast", ":last"},
				{"helm upgrade holdfast packaging/helm" + image + c.values, ":1"},
			} {
				s.rolls(3, func() { s.sh(step.command) })
				s.says(s.find("holdfast-0").Spec.Containers[0].Image, step.tag)
			}
			if c.tls {
				s.undisturbed(func() {
					s.sh(upgrade + "--set replicas=4")
					s.healthy(4)
				})
			}
		})
	}
}

// installReleased installs the chart of release 0.2.0, with that release's binary.
// Its pods do not meet the restricted standard, so the namespace
// enforces that only afterwards.
func (s *site) installReleased(values string) {
	s.t.Helper()
	const tag = "released"
	const enforce = "kubectl label --overwrite namespace %s pod-security.kubernetes.io/enforce=%s"
	s.sh(fmt.Sprintf(enforce, s.namespace, "baseline"))
	s.sh("helm install holdfast packaging/testdata/released-chart" + image + values + " --set-string image.tag=" + tag)
	s.healthy(3)
	s.says(s.find("holdfast-0").Spec.Containers[0].Image, ":"+tag)
	s.says(s.sh(fmt.Sprintf(enforce, s.namespace, "restricted")), "violate")
}

// TestFromReleasedChart: an installation of the chart before keeps its data and its history, one
// member restarts at a time, and with TLS the cluster can then grow.
func TestFromReleasedChart(t *testing.T) {
	for _, c := range []struct {
		name, values string
		reuse, tls   bool
	}{
		{"TLS, reused values", "", true, true},
		{"TLS, values again", "--set tls.clientCertificates=true,backup.enabled=true,storage.size=2048Mi,resources.requests.memory=4Gi", false, true},
		{"plain, reused values", "--set tls.enabled=false,backup.enabled=true", true, false},
		{"plain, values again", "--set tls.enabled=false --set-string settings.experimental-initial-corrupt-check=true", false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t)
			s.installReleased(c.values)
			command := "helm upgrade holdfast packaging/helm" + image + c.values
			if c.reuse {
				command = upgrade + "--set-string image.tag=2"
			}
			if c.tls {
				s.refused(command+" --set replicas=5", "Upgrade with replicas=3 first")
			}
			s.rolls(3, func() { s.sh(command) })
			s.undisturbed(func() {
				if c.tls {
					s.sh(upgrade + "--set replicas=4") // with the certificate of the first installation
					s.healthy(4)
				} else {
					s.follow("Add a member without TLS")
					s.healthy(4)
				}
			})
			if member := s.find("holdfast-3").Spec.Containers[0]; s.has("--auto-compaction") || len(member.Resources.Limits) > 0 {
				t.Errorf("the behaviour has changed: %q, %v", member.Args, member.Resources)
			}
		})
	}
}

// TestRollbackToReleasedChart: the way back leaves the members running, and the way forward is still open.
func TestRollbackToReleasedChart(t *testing.T) {
	s := newSite(t)
	s.installReleased("")
	s.rolls(3, func() { s.sh(upgrade + "--set-string image.tag=2") })
	s.sh("kubectl label --overwrite namespace " + s.namespace + " pod-security.kubernetes.io/enforce=baseline; helm rollback holdfast")
	s.sh("kubectl delete pod holdfast-0")
	s.healthy(3)
	s.rolls(3, func() { s.sh(upgrade + "--set-string image.tag=1") })
	if s.has("--auto-compaction") {
		t.Error("it compacts")
	}
}

// TestReinstallOverReleasedVolumes: volumes that the chart before has left count as an existing installation.
func TestReinstallOverReleasedVolumes(t *testing.T) {
	s := newSite(t)
	s.installReleased("")
	for range 2 {
		s.sh("helm uninstall holdfast; kubectl wait --for=delete pod --selector=app=holdfast --timeout=2m")
		s.refused(install+"--set replicas=1", "would lose the majority")
		s.sh(install)
		s.healthy(3)
		if s.has("--auto-compaction") {
			t.Error("it compacts")
		}
	}
}

// TestNewChartWithReleasedImage: an image that lacks the chart's flags costs one member until the next upgrade.
func TestNewChartWithReleasedImage(t *testing.T) {
	s := newSite(t)
	s.installReleased("")
	s.rolls(3, func() {
		s.sh(upgrade)
		s.serves(2)
		s.refused("kubectl rollout status statefulset/holdfast --timeout=5s", "timed out")
		s.sh("until kubectl logs holdfast-2 | grep peers-file; do sleep 1; done")
		s.sh(upgrade + "--set-string image.tag=2")
	})
}
