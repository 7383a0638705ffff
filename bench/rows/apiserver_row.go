package rows

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/kubeobject"
	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/systems"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/hardware"
	"holdfast/internal/testkit/launch"
)

const (
	// podsPerWorkload is how many pods have the same template, as those of a Deployment do.
	podsPerWorkload = 25
	creators        = 20
	// updatesPerSecond is low enough that kube-apiserver keeps up on two cores, so that latencies show the store.
	updatesPerSecond = 100
)

// realAPIServer measures a real kube-apiserver: it creates pods as fast as it can, updates their status at a constant rate,
// and restarts. CPU time and disk are the store's.
func realAPIServer(ctx context.Context, t *trial) ([]figure, error) {
	program, err := systems.FindAPIServer()
	if err != nil {
		return []figure{{metric: "pods created", unit: "/s", open: "kube-apiserver is missing; scripts/needs.sh installs it"}}, nil
	}
	c, err := t.productionCluster(ctx, cmp.Or(t.shape.members, systems.ClusterSize))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	a, err := systems.NewAPIServer(program, t.dir, t.identity, c.Members...)
	if err != nil {
		return nil, err
	}
	defer a.Kill()
	if _, err := a.Start(ctx); err != nil {
		return nil, err
	}
	if err := a.Call(ctx, http.MethodPost, "/api/v1/namespaces", `{"metadata":{"name":"bench"}}`); err != nil {
		return nil, err
	}
	before, err := usage.SettleAll(ctx, c.Pids(), t.scale.Settle)
	if err != nil {
		return nil, err
	}

	const path = "/api/v1/namespaces/bench/pods"
	pods := t.scale.RealPods
	_, creating, err := inParallel(ctx, pods, 0, func(ctx context.Context, n int) error {
		return a.Call(ctx, http.MethodPost, path+"?fieldManager=kube-controller-manager", podManifest(n))
	})
	if err != nil {
		return nil, err
	}
	latencies, _, err := inParallel(ctx, pods, updatesPerSecond, func(ctx context.Context, n int) error {
		return a.Call(ctx, http.MethodPatch, path+"/"+podName(n)+"/status?fieldManager=kubelet", podStatus(n))
	})
	if err != nil {
		return nil, err
	}
	after, err := usage.SettleAll(ctx, c.Pids(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	var cpu time.Duration
	for i := range after {
		cpu += after[i] - before[i]
	}
	a.Kill()
	restart, err := a.Start(ctx)
	if err != nil {
		return nil, err
	}
	a.Kill()
	written, stored, err := t.podBytes(ctx, c.Members[0])
	if err != nil {
		return nil, err
	}
	return []figure{
		{metric: "pods created", unit: "/s", value: float64(pods) / creating.Seconds()},
		{metric: "update p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(latencies, 0.5))},
		{metric: "update p99", unit: "ms", value: stats.Milliseconds(stats.Percentile(latencies, 0.99))},
		{metric: "restart", unit: "s", value: restart.Seconds()},
		{metric: "cpu/write", unit: "µs", value: stats.Microseconds(cpu) / float64(2*pods)},
		{metric: "store", unit: "MB", value: float64(stored) / 1e6},
		{metric: "store against values", unit: "x", value: float64(stored) / float64(written)},
	}, nil
}

// inParallel makes count calls. With a rate, each is due at a fixed time, from which its latency counts (B7). Without,
// a fixed number of clients make one after the other.
func inParallel(ctx context.Context, count, rate int, call func(context.Context, int) error) (latencies []time.Duration, took time.Duration, err error) {
	group, ctx := errgroup.WithContext(ctx)
	if rate == 0 {
		group.SetLimit(creators)
	}
	latencies, began := make([]time.Duration, count), time.Now()
	for n := 0; n < count && ctx.Err() == nil; n++ {
		due := time.Now()
		if rate > 0 {
			due = began.Add(load.Schedule{PerSecond: rate}.Due(n))
			hardware.SleepUntil(due)
		}
		group.Go(func() error {
			err := call(ctx, n)
			latencies[n] = time.Since(due)
			return err
		})
	}
	err = group.Wait()
	return latencies, time.Since(began), err
}

// podBytes returns the size of both versions of all pods. It then stops the member, and returns the size of its store
// without the log.
func (t *trial) podBytes(ctx context.Context, v *launch.Member) (written, stored int64, err error) {
	conn, err := v.Dial()
	if err != nil {
		return 0, 0, err
	}
	defer conn.Close()
	kv, prefix := pb.NewKVClient(conn), kubeobject.Pod.Prefix()
	latest, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(kubeobject.EndOf(prefix))})
	if err != nil {
		return 0, 0, err
	}
	created := int64(0)
	for _, pod := range latest.Kvs {
		written, created = written+int64(len(pod.Value)), max(created, pod.CreateRevision)
	}
	// If kube-apiserver has compacted the first versions, they are not in the store either.
	first, _ := kv.Range(ctx, &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(kubeobject.EndOf(prefix)),
		Revision: created})
	for _, pod := range first.GetKvs() {
		written += int64(len(pod.Value))
	}
	if err := v.Stop(syscall.SIGTERM); err != nil {
		return 0, 0, err
	}
	folder := "store-1"
	if !t.system.Ours {
		folder = "member/snap"
	}
	stored, err = usage.DiskBytes(filepath.Join(v.Dir, folder))
	return written, stored, err
}

func podName(n int) string {
	return fmt.Sprintf("%s-%08x-%05x", kubeobject.Workloads[n/podsPerWorkload%len(kubeobject.Workloads)],
		uint32(load.PlaceOf(n/podsPerWorkload)>>32), n)
}

func randomHex(r *rand.Rand, digits int) string {
	b := make([]byte, digits)
	kubeobject.Hexadecimal(b, r.Uint64(), 1)
	return string(b)
}

// podContainers returns the names and images of the containers of a pod. They are the same within a workload.
func podContainers(n int) (names, images []string, workload *rand.Rand) {
	r := rand.New(rand.NewPCG(uint64(n/podsPerWorkload), 0))
	for i := range 1 + r.IntN(3) {
		name := kubeobject.Workloads[(n/podsPerWorkload+7*i)%len(kubeobject.Workloads)]
		names, images = append(names, name), append(images, fmt.Sprintf("registry.example.com/%s@sha256:%s", name, randomHex(r, 64)))
	}
	return names, images, r
}

// podManifest returns a pod as a ReplicaSet creates it. kube-apiserver adds defaults and managed fields.
func podManifest(n int) string {
	names, images, r := podContainers(n)
	var containers []string
	for i, name := range names {
		var env []string
		for e := range 2 + r.IntN(12) {
			env = append(env, fmt.Sprintf(`{"name":"%s_%d","value":%q}`,
				strings.ToUpper(kubeobject.Workloads[r.IntN(len(kubeobject.Workloads))]), e,
				randomHex(r, 4+r.IntN(28))))
		}
		containers = append(containers, fmt.Sprintf(`{"name":%q,"image":%q,"env":[%s],"ports":[{"containerPort":%d}],
			"resources":{"requests":{"cpu":"%dm","memory":"%dMi"}},"readinessProbe":{"httpGet":{"path":"/readyz","port":8080}},
			"volumeMounts":[{"name":"settings","mountPath":"/etc/%[1]s"}]}`, name, images[i], strings.Join(env, ","), 8000+r.IntN(1000), 50+r.IntN(950), 64<<r.IntN(6)))
	}
	return fmt.Sprintf(`{"metadata":{"name":%q,"labels":{"app":%q,"pod-template-hash":%q},"annotations":{"checksum/config":%q},
		"ownerReferences":[{"apiVersion":"apps/v1","kind":"ReplicaSet","name":"%[2]s-%[3]s","uid":%[5]q,"controller":true}]},
		"spec":{"nodeName":"worker-%08[6]x","containers":[%[7]s],"volumes":[{"name":"settings","configMap":{"name":%[2]q}}]}}`,
		podName(n), names[0], randomHex(r, 10), randomHex(r, 64),
		randomHex(r, 32), uint32(load.PlaceOf(n%5000)>>32), strings.Join(containers, ","))
}

// podStatus returns the status that a kubelet reports for a pod that runs.
func podStatus(n int) string {
	names, images, _ := podContainers(n)
	r, now := rand.New(rand.NewPCG(uint64(n), 1)), time.Now().UTC().Format(time.RFC3339)
	var containers, conditions []string
	for i, name := range names {
		containers = append(containers, fmt.Sprintf(`{"name":%q,"image":%q,"imageID":%[2]q,"containerID":"containerd://%s","ready":true,"started":true,
			"restartCount":0,"state":{"running":{"startedAt":%q}}}`, name, images[i], randomHex(r, 64), now))
	}
	for _, kind := range []string{"PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"} {
		conditions = append(conditions, fmt.Sprintf(`{"type":%q,"status":"True","lastTransitionTime":%q}`, kind, now))
	}
	return fmt.Sprintf(`{"status":{"phase":"Running","startTime":%q,"hostIP":"10.0.%d.%d","podIP":"100.64.%d.%d","conditions":[%s],"containerStatuses":[%s]}}`,
		now, r.IntN(20), r.IntN(250), r.IntN(250), r.IntN(250), strings.Join(conditions, ","), strings.Join(containers, ","))
}
