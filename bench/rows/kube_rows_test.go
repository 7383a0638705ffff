package rows

import (
	"testing"

	"holdfast/bench/kubeload"
)

// TestKubeSizes holds that the parts of a cluster are in proportion: each lease is renewed every ten seconds, and a pod
// lives long enough to be written as often as it is.
func TestKubeSizes(t *testing.T) {
	chosen, err := chooseRows(kubeGroup)
	if err != nil || len(chosen) != 9 {
		t.Errorf("the group has %d rows: %v", len(chosen), err)
	}
	for _, z := range []kubeload.Size{kubeload.Nodes5k, kubeload.Nodes20k, kubeload.Nodes50k, kubeload.Nodes100k} {
		for _, s := range []scale{fullScale, shortScale, smokeScale} {
			z := z.Part(s.ClusterPart, s.FewPods)
			if z.Nodes != 10*z.Renewals || z.Pods < kubeload.WritesPerPod*z.Churn {
				t.Errorf("%+v is out of proportion", z)
			}
		}
	}
}
