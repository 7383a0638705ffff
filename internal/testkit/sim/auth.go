package sim

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"holdfast/internal/testkit/sim/check"
)

// The users of a world with auth. The world itself, its operator and its watchers are root. nobody
// sends no token.
const (
	root     = "root"
	worker   = "worker"   // may read and write every key
	stranger = "stranger" // has no permissions
	nobody   = "nobody"
)

// authSetup has the requests that enable auth, in order.
var authSetup = []string{
	"user add " + root, "role add " + root, "grant " + root + " " + root,
	"user add " + worker, "role add all", "allow all ! ~", "grant " + worker + " all",
	"user add " + stranger, "enable",
}

// credentials maps clients to users and their tokens. Only the driver uses it.
type credentials struct {
	on     bool
	users  map[int]string    // by the number of the client; all others are root
	tokens map[string]string // by user
}

// enableAuth enables auth and authenticates the users. It returns when that is done.
func (w *World) enableAuth(h *host) bool {
	w.rights.users = map[int]string{}
	w.rights.tokens = map[string]string{}
	for _, what := range authSetup {
		done := false
		w.retry(h, 900, func() *check.Operation { return &check.Operation{Auth: &check.Auth{What: what}} }, func(*check.Operation) { done = true })
		if !w.Until(recoveryTimeout, func() bool { return done }) {
			w.wrong("auth is not switched on: %q is not done: %s", what, w.describeHosts())
			return false
		}
	}
	w.rights.on = true
	for _, user := range []string{root, worker, stranger} {
		l := h.life
		done, finished := make(chan struct{}), false
		var token string
		l.work(func(ctx context.Context) {
			defer close(done)
			ctx, cancel := context.WithTimeout(peer.NewContext(ctx, clientPeer), clientTimeout)
			defer cancel()
			if r, err := pb.NewAuthClient(l.conn()).Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: "secret"}); err == nil {
				token = r.GetToken()
			}
		})
		w.await(done, func() { finished = true })
		if !w.Until(2*clientTimeout, func() bool { return finished }) || token == "" {
			w.wrong("%s gets no token", user)
			return false
		}
		w.rights.tokens[user] = token
	}
	w.count("worlds with auth")
	return true
}

// authContext returns a context with the token of a client's user.
func (w *World) authContext(ctx context.Context, client int) context.Context {
	user := w.rights.users[client]
	if user == "" {
		user = root
	}
	if token := w.rights.tokens[user]; token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	return ctx
}

// sendForbidden sends requests for which the user has no permission.
func (s *simClient) sendForbidden() {
	op := s.request()
	for op.Grant != nil { // every user may grant a lease
		op = s.request()
	}
	s.ask(op, func(op *check.Operation) {
		if op.Outcome == check.Done && !mayPrecedeAuth(op) {
			s.w.wrong("%s has no rights, and this was done: %v", s.user, op)
		} else if op.Code == "PermissionDenied" || op.Code == "InvalidArgument" {
			s.w.count("refused for want of rights")
		}
		s.sendForbidden()
	})
}

// mayPrecedeAuth reports whether a request that was done may have read a member's state from before auth was enabled.
// A serializable read does that at a member that lags. No key is written until then, so the revision is still 1.
func mayPrecedeAuth(op *check.Operation) bool {
	return op.Range != nil && op.Range.Serializable && op.Range.Result.Revision == 1
}
