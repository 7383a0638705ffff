package apisim

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"holdfast/internal/holdfastpb"
)

// observers is their number in a run that has some.
const observers = 2

// hasObservers leaves out the first eight seeds, because planted bugs depend on what those draw.
func hasObservers(seed uint64) bool { return seed > 8 && seed%3 == 0 }

// makeObservers takes the vote from the last voters.
func (r *run) makeObservers() {
	stay := len(r.voters) - observers
	for _, m := range r.voters[stay:] {
		r.Eventually("make an observer", func(ctx context.Context) error {
			return giveRole(ctx, r.conns[0], holdfastpb.Operation_MAKE_OBSERVER, uint64(m.ID()))
		})
	}
	r.voters = r.voters[:stay]
}

func giveRole(ctx context.Context, conn *grpc.ClientConn, op holdfastpb.Operation, id uint64) error {
	change := &holdfastpb.ChangeRequest{Steps: []*holdfastpb.Step{{Operation: op, Id: id}}}
	return errorOf(holdfastpb.NewClusterClient(conn).Change(ctx, change))
}

// changeRoles promotes an observer and demotes a voter in turn, which may be the leader. If the faults let it do
// neither, it continues after them.
func (c *client) changeRoles() {
	made := map[holdfastpb.Operation]bool{}
	for ; c.active() || len(made) < 2 && c.root.Err() == nil; time.Sleep(c.between(100, 1000)) {
		_ = c.try(3*time.Second, func(ctx context.Context, conn *grpc.ClientConn) error {
			r, err := holdfastpb.NewClusterClient(conn).Roles(ctx, &holdfastpb.RolesRequest{})
			if err != nil {
				return err
			}
			var voting, observing []uint64
			for _, m := range r.Members {
				if m.IsObserver {
					observing = append(observing, m.Id)
				} else if !m.IsLearner {
					voting = append(voting, m.Id)
				}
			}
			op, candidates := holdfastpb.Operation_MAKE_VOTER, observing
			if len(observing) < observers {
				op, candidates = holdfastpb.Operation_MAKE_OBSERVER, voting
			}
			id := candidates[c.IntN(len(candidates))]
			if err = giveRole(ctx, conn, op, id); err == nil {
				c.T.Logf("%v: %v %x", time.Since(c.began), op, id)
				made[op] = true
			}
			return err
		})
	}
}
