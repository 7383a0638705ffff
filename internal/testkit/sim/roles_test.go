package sim

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/member"
)

func without(hosts []*host, others ...*host) []*host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return slices.Contains(others, h) })
}

// separate cuts all links between two groups of hosts.
func (s *story) separate(one, other []*host) {
	for _, a := range one {
		for _, b := range other {
			s.net.cutLink(a, b, true)
			s.net.cutLink(b, a, true)
		}
	}
}

// roleAt returns the role of the member of h, as the running member of another host knows it.
func roleAt(at, h *host) string {
	members := at.life.handler().Replica.Machine().Members()
	switch i := slices.IndexFunc(members, func(m member.Member) bool { return m.ID == h.id }); {
	case i < 0:
		return "none"
	case members[i].Observer:
		return "observer"
	case members[i].Learner:
		return "learner"
	}
	return "voter"
}

// haveRoles reports whether these hosts serve, and all agree that they are the only members and have these roles.
func haveRoles(voters, observers []*host) bool {
	all := slices.Concat(voters, observers)
	for _, at := range all {
		if !at.life.serves() || len(at.life.handler().Replica.Machine().Members()) != len(all) {
			return false
		}
		if len(roleSteps(at, voters, observers)) > 0 {
			return false
		}
	}
	return true
}

// roleSteps returns the next change of "holdfast member roles": the missing promotions, or else the demotions.
func roleSteps(at *host, voters, observers []*host) (steps []*holdfastpb.Step) {
	add := func(hosts []*host, role string, op holdfastpb.Operation) {
		for _, h := range hosts {
			if roleAt(at, h) != role {
				steps = append(steps, &holdfastpb.Step{Operation: op, Id: uint64(h.id)})
			}
		}
	}
	if add(voters, "voter", holdfastpb.Operation_MAKE_VOTER); len(steps) == 0 {
		add(observers, "observer", holdfastpb.Operation_MAKE_OBSERVER)
	}
	return steps
}

// changeAt asks the member of a host for a membership change.
func (s *story) changeAt(at *host, steps ...*holdfastpb.Step) error {
	return s.call(at, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := holdfastpb.NewClusterClient(conn).Change(ctx, &holdfastpb.ChangeRequest{Steps: steps})
		return err
	})
}

// giveRoles does what "holdfast member roles" does, in a cluster without faults.
func (s *story) giveRoles(voters, observers []*host) {
	var err error
	for end := s.now() + time.Minute; !haveRoles(voters, observers); s.Sleep(250 * time.Millisecond) {
		if s.now() > end {
			s.wrong("the roles do not change (%v): %s", err, s.describeHosts())
			return
		}
		if steps := roleSteps(voters[0], voters, observers); len(steps) > 0 {
			err = s.changeAt(voters[0], steps...)
		}
	}
}
