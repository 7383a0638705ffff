package kubelettest

import (
	"flag"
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
