package server

import (
	"context"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/api/grpcserver"
	"holdfast/internal/cluster/health"
	"holdfast/internal/state/command"
)

// An unhealthy member turns away the calls that need a majority, so that clients take them to another member:
//
//   - If it knows of a working majority, it sends GOAWAY and delays later handshakes. Every gRPC client then repeats
//     the call elsewhere. See grpcserver.Options.TurnAway.
//   - Otherwise, and where GOAWAY is not possible, it answers with errTryAnother. A member without word of a majority
//     may be the only one left, and must be quick to reach for those who recover the cluster.
//
// Both invite the client to repeat a write. So both are decided before the call can propose anything (invariant 8).

var (
	// errTryAnother has clientv3 repeat the call at another member, even if it is a write.
	errTryAnother = status.Error(codes.Unavailable, health.RefusalText)
	// errStreamMoves ends a stream. clientv3 opens it again, which it does not after etcd's "no leader".
	errStreamMoves = status.Error(codes.Unavailable, "etcdserver: this member is unhealthy; open the stream at another member")
	// errWaitEnded ends a Lock or Campaign. It has written its key, so no client may repeat it by itself.
	errWaitEnded = plainError("etcdserver: this member became unhealthy while the call waited; its key may stay until its lease ends")
)

// handshakeDelay is how long a client waits for each new connection to a member that sends GOAWAY.
const handshakeDelay = time.Second

// unhealthyError is errTryAnother for the JSON gateway and the console, whose clients need no special text.
type unhealthyError struct{ state health.State }

func (e unhealthyError) Error() string { return e.GRPCStatus().String() }

// GRPCStatus makes the error a gRPC status.
func (e unhealthyError) GRPCStatus() *status.Status {
	return status.Newf(codes.Unavailable, "etcdserver: this member is unhealthy: %s; nothing was done, so try another member", e.state.Reason())
}

// RetryAfter returns the value of the HTTP header Retry-After.
func (unhealthyError) RetryAfter() time.Duration { return time.Second }

// needsMajority reports whether a call cannot be served without a majority. A nil request is one that was not read yet.
// Then the result is false for methods that can also read this member's own state. Their handlers call refuseRead.
func (s *Server) needsMajority(path string, request []byte) bool {
	service, name, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch service {
	case "etcdserverpb.KV":
		switch name {
		case "Range", "RangeStream":
			r, _, err := command.DecodeRange(request)
			return len(request) > 0 && err == nil && !r.Serializable
		case "Txn":
			t, _, err := command.DecodeTxnWithin(request, int(s.o.Settings.MaxTxnOps))
			return err == nil && !t.Serializable()
		}
		return true
	case "etcdserverpb.Cluster":
		var r pb.MemberListRequest
		return name != "MemberList" || proto.Unmarshal(request, &r) == nil && r.Linearizable
	case "etcdserverpb.Maintenance":
		return name == "Alarm"
	case "holdfast.v1.Cluster":
		return name == "Change" || name == "RaiseMachineVersion"
	case "etcdserverpb.Watch", "etcdserverpb.Lease", "etcdserverpb.Auth", "v3lockpb.Lock", "v3electionpb.Election":
		return true
	}
	return false
}

// turnsAway reports whether the member turns calls away now. It costs one atomic load.
func (s *Server) turnsAway() bool {
	state, _ := s.o.Health()
	return state.TurnsAway
}

// sendsGoAway is grpcserver.Options.TurnAway.
func (s *Server) sendsGoAway(call *grpcserver.Call) bool {
	state, _ := s.o.Health()
	return state.TurnsAway && state.MajorityElsewhere && s.needsMajority(call.Method(), call.Request())
}

// delayOfHandshake is grpcserver.Options.HandshakeDelay.
func (s *Server) delayOfHandshake() time.Duration {
	if state, _ := s.o.Health(); state.TurnsAway && state.MajorityElsewhere {
		return handshakeDelay
	}
	return 0
}

// refuseIfUnhealthy returns an error that sends the client to another member, if this one is unhealthy and the call
// needs a majority. After a long time without a leader, two kinds of calls pass, to behave as in etcd: one that
// requires a leader gets "no leader", and a login waits unless a majority works elsewhere. Until then logins are
// refused too, because clientv3 logs in before it opens a stream again.
func (s *Server) refuseIfUnhealthy(ctx context.Context, m *method, request []byte) error {
	state, _ := s.o.Health()
	if !state.TurnsAway || !s.needsMajority(m.full, request) {
		return nil
	}
	login := m.name == "Authenticate" || m.name == "AuthStatus"
	if s.longLeaderless() && (wantsLeader(ctx) || login && !state.MajorityElsewhere) {
		return nil
	}
	return refusal(ctx, state)
}

// longLeaderless reports whether the member has had no leader for as long as etcd keeps streams open without one.
func (s *Server) longLeaderless() bool {
	now := s.node.Status()
	return now.Leader == 0 && time.Since(now.Leaderless) >= leaderMissing*s.o.Settings.ElectionTimeout
}

// waitsForElection reports whether a call is admitted although it requires a leader and there is none. The streams of
// an unhealthy leader move while the others elect a new one, and clientv3 gives a stream up after "no leader". So a
// new stream, and the login before it, get as much time as an open stream.
func (s *Server) waitsForElection(m *method) bool {
	return s.movesClients && (m.kind == "bidi_stream" || m.name == "Observe" || m.name == "Authenticate") && !s.longLeaderless()
}

// refuseRead returns the refusal of a linearizable read that the member turns away, or nil. Only handlers that never
// propose may call it.
func (s *Server) refuseRead(ctx context.Context) error {
	if state, _ := s.o.Health(); state.TurnsAway {
		return refusal(ctx, state)
	}
	return nil
}

// refusal returns the error that invites the client of ctx to try another member.
func refusal(ctx context.Context, state health.State) error {
	if isLocal(ctx) {
		return unhealthyError{state}
	}
	return errTryAnother
}

// moveStreams ends the watch and keep-alive streams. clientv3 opens a keep-alive stream only twice a second, at any
// member, and a short lease does not outlast a second refusal. So the next one on the same connection gets GOAWAY even
// without word of a majority. That costs the client one handshake, which is not delayed.
func (o *streamMonitor) moveStreams() {
	for _, a := range o.open(false) {
		if call, ok := a.call.(*grpcserver.Call); ok && a.m.name == "LeaseKeepAlive" {
			call.TurnAwayNext()
		}
		a.finish(errStreamMoves)
	}
}
