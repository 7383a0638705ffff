package kubeload

// A Size has the numbers of objects of a Kubernetes cluster, and its writes per second.
type Size struct {
	Nodes, Pods int
	FewPods     int // in the short form
	Churn       int // pods that are created, and as many that are deleted
	Renewals    int // of the leases of nodes; each is renewed every ten seconds
	Statuses    int // of nodes
	Events      int
	Encrypted   bool   // the values do not compress
	Release     string // of Kubernetes
}

// The releases of Kubernetes whose requests differ (B9). 1.37 is the default.
const (
	Release137 = "1.37"
	Release138 = "1.38"
)

// throughCache reports whether gets and conflicts use the watch cache. An apiserver with encryption does not do that.
func (z Size) throughCache() bool { return z.Release == Release138 && !z.Encrypted }

// The sizes by their numbers of nodes.
var (
	Nodes1500 = Size{Nodes: 1_500, Pods: 45_000, FewPods: 6_000,
		Churn: 6, Renewals: 150, Statuses: 7, Events: 32}
	Nodes5k = Size{Nodes: 5_000, Pods: 150_000, FewPods: 20_000,
		Churn: 20, Renewals: 500, Statuses: 24, Events: 105}
	Nodes20k = Size{Nodes: 20_000, Pods: 200_000, FewPods: 30_000,
		Churn: 80, Renewals: 2_000, Statuses: 98, Events: 420}
	Nodes50k = Size{Nodes: 50_000, Pods: 500_000, FewPods: 50_000,
		Churn: 200, Renewals: 5_000, Statuses: 244, Events: 1_050}
	Nodes100k = Size{Nodes: 100_000, Pods: 1_000_000, FewPods: 100_000,
		Churn: 500, Renewals: 10_000, Statuses: 488, Events: 2_600}
)

// WritesPerPod is the number of writes of one pod: it is created, updated five times and deleted.
const WritesPerPod = 7

// Part returns the size with all numbers divided. With FewPods, it has the pods of the short form.
func (z Size) Part(divisor int, fewPods bool) Size {
	if fewPods {
		z.Pods = z.FewPods
	}
	for _, n := range []*int{&z.Nodes, &z.Pods, &z.Churn, &z.Renewals, &z.Statuses, &z.Events} {
		*n = max(*n/divisor, 1)
	}
	z.Pods = max(z.Pods, WritesPerPod*z.Churn)
	return z
}

// podWrite returns the step and the pod of the n-th write of pods. Each second, churn pods are
// created. The scheduler and the node update each of them one, two and three seconds later. The
// same number of pods, the oldest ones, are deleted, and updated two seconds and one second before
// that.
func (z Size) podWrite(n int) (Step, int) {
	oldest := n / WritesPerPod
	newest := oldest + z.Pods
	switch part := n % WritesPerPod; part {
	case 0:
		return Create, newest
	case 1, 2, 3:
		return Update, newest - part*z.Churn
	case 4, 5:
		return Update, oldest + (6-part)*z.Churn
	default:
		return Remove, oldest
	}
}
