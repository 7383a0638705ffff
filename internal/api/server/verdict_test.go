package server

import (
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"holdfast/internal/cluster/health"
	"holdfast/internal/testkit/memnet"
)

// Each reader gives the answer that ARCHITECTURE.md shows for each condition.
func TestAnswersOfEachCondition(t *testing.T) {
	fault := func(f health.Fault, turnsAway bool) health.Verdict {
		return health.VerdictOf(health.State{Fault: f, TurnsAway: turnsAway})
	}
	in := func(c health.Condition) health.Verdict { return health.Verdict{PeersServe: true}.With(c, true) }
	sole := health.Verdict{}.With(health.Quarantined, true)
	for _, row := range []struct {
		verdict health.Verdict
		keeps   bool
		// /livez, /readyz, /health and the same serializable; gRPC's health; a read of clientv3, and of others
		want string
	}{
		{in(health.Healthy), false, "200 200 200 200 SERVING OK OK"},
		{fault(health.LogStalled, false), false, "200 200 200 200 SERVING OK OK"},
		{fault(health.CutOff, false), false, "200 503 503 200 SERVING OK OK"},
		{fault(health.LogStalled, true), false, "200 503 503 503 NOT_SERVING Unavailable OK"},
		{fault(health.LogStalled, true), true, "200 503 503 503 SERVING OK OK"},
		{fault(health.CutOff, true), false, "200 503 503 200 NOT_SERVING Unavailable OK"},
		{fault(health.LoopStalled, false).With(health.Stuck, true), false, "503 200 200 200 SERVING OK OK"},
		{in(health.Outdated), false, "200 503 503 200 NOT_SERVING FailedPrecondition FailedPrecondition"},
		{in(health.Quarantined), false, "200 503 503 503 NOT_SERVING Unavailable DataLoss"},
		{in(health.Quarantined), true, "200 503 503 503 NOT_SERVING DataLoss DataLoss"},
		{sole, false, "200 503 503 503 NOT_SERVING DataLoss DataLoss"},
		{in(health.Damaged), false, "200 503 503 503 NOT_SERVING Unavailable DataLoss"},
		{in(health.Diverged), false, "200 503 503 503 NOT_SERVING Unavailable DataLoss"},
	} {
		memnet.Virtual(t, func(t *testing.T) {
			s, address := serve(t, newFakeNode(t), Options{KeepsClients: row.keeps,
				Health: func() (health.Verdict, <-chan struct{}) { return row.verdict, nil }})
			var answers []any
			for _, path := range []string{"/livez", "/readyz", "/health", "/health?serializable=true"} {
				code, _ := get(t, s, path)
				answers = append(answers, code)
			}
			conn, read := dial(t, address), &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")}
			serving, _ := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
			_, ofGo := pb.NewKVClient(conn).Range(asClientV3(t.Context()), read)
			_, ofOthers := pb.NewKVClient(conn).Range(t.Context(), read)
			answers = append(answers, serving.GetStatus(), status.Code(ofGo), status.Code(ofOthers))
			if got := fmt.Sprint(answers...); got != row.want {
				t.Errorf("%+v, keeping clients %v: %s, want %s", row.verdict, row.keeps, got, row.want)
			}
		})
	}
}
