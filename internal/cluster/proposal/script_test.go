package proposal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/testkit/script"
)

// TestScripts holds Q1 to Q3. Each block prints the answers that callers got, and then the undecided commands.
//
//	bounds count=N bytes=N
//	propose NAME [renew | internal] [bytes=N] [connection=N [grows]]   with a connection, it waits for a turn
//	take term=N [bytes=N]          the loop packs or forwards
//	apply NAME [old]               old: under the sequence of its first take
//	refuse NAME term=N retry|busy  the answer of a leader
//	applied term=N                 the applier has reached a term
//	leave NAME                     the client goes away
//	tick seconds=N                 commands time out after 7 s
//	full                           space runs out
//	allowance accept|refuse        answers the writes that have asked it
//	adopt, quarantine, close
func TestScripts(t *testing.T) {
	script.Run(t, func(t *testing.T) script.Subject {
		s := &scene{t: t, callers: map[string]*namedCaller{}}
		s.q = newTestQueue(100, 1<<20)
		s.q.c.Timeout = 7 * time.Second
		s.q.c.Now = func() time.Duration { return s.now }
		s.q.c.AskAllowance = func(writes []*Proposal) { s.asking = append(s.asking, writes...) }
		return s
	})
}

// scene is a queue with its callers. The user of a command is its name in the script.
type scene struct {
	t       *testing.T
	q       *Queue
	now     time.Duration
	callers map[string]*namedCaller
	asking  []*Proposal // wait for the allowance
	out     []string
}

type namedCaller struct {
	scene     *scene
	name      string
	left      bool
	sequences []uint64 // under which its command was taken
}

func (c *namedCaller) Canceled() bool { return c.left }

func (c *namedCaller) OnResult(_ machine.Reply, err error, _ bool) {
	c.scene.out = append(c.scene.out, fmt.Sprintf("answer %s: %v", c.name, cmp.Or(err, errors.New("applied"))))
}

// sequence returns the sequence that a command of the script refers to.
func (s *scene) sequence(c script.Command) uint64 {
	taken := s.callers[c.Args[0]].sequences
	if c.Has("old") {
		return taken[0]
	}
	return taken[len(taken)-1]
}

func (s *scene) Do(c script.Command) {
	q, term := s.q, ident.Term(c.Int("term"))
	switch c.Verb {
	case "bounds":
		q.c.MaxCount, q.c.MaxBytes = c.Int("count"), c.Int("bytes")
	case "propose":
		s.propose(c)
	case "take":
		q.Admit()
		synctest.Wait() // for AskAllowance
		names := "taken:"
		for _, p := range q.Take(nil, cmp.Or(c.Int("bytes"), 1<<20), term) {
			caller := s.callers[p.Command.User]
			caller.sequences = append(caller.sequences, p.Command.Origin.Sequence)
			names += " " + caller.name
		}
		s.out = append(s.out, names)
	case "apply":
		q.Deliver([]machine.Reply{{Origin: command.Origin{Sequence: s.sequence(c)}}})
	case "refuse":
		if sequences := []uint64{s.sequence(c)}; c.Has("retry") {
			q.Requeue(sequences, term)
		} else {
			q.Fail(sequences, term, nodeerror.ErrTooManyRequests)
		}
	case "applied":
		q.RetryBeforeTerm(term)
	case "leave":
		s.callers[c.Args[0]].left = true
	case "tick":
		s.now += time.Duration(c.Int("seconds")) * time.Second
		q.TickTurns(s.now)
		q.Expire(s.now, func(time.Duration) error { return errLate })
	case "full":
		q.c.NoSpace = func() bool { return true }
	case "allowance":
		var refusal error
		if c.Has("refuse") {
			refusal = errors.New("no space")
		}
		for _, p := range s.asking {
			q.Readmit(p, refusal)
		}
		s.asking = nil
	case "adopt":
		q.FailInFlight(errors.New("outcome unknown"))
	case "quarantine":
		q.FailClients(nodeerror.ErrCorrupt)
	case "close":
		q.Close(nodeerror.ErrStopped)
	default:
		s.t.Fatalf("unknown command %q", c.Verb)
	}
}

func (s *scene) propose(c script.Command) {
	caller := &namedCaller{scene: s, name: c.Args[0]}
	s.callers[caller.name] = caller
	cmd := command.Command{Kind: command.KindPut, User: caller.name, Payload: make([]byte, c.Int("bytes"))}
	switch {
	case c.Has("renew"):
		cmd.Kind = command.KindLeaseRenew
	case c.Has("internal"):
		cmd.Kind = command.KindLeaseExpire
	case c.Int("connection") > 0:
		cmd.Demand = &command.Demand{Connection: uint64(c.Int("connection"))}
		if c.Has("grows") {
			cmd.Demand.Growth = 1
		}
	}
	if _, _, err := s.q.Propose(cmd, caller, false); err != nil {
		caller.OnResult(machine.Reply{}, err, false)
	}
}

func (s *scene) Output() []string {
	lines := s.out
	s.out = nil
	for _, p := range s.q.mu.pending {
		state := fmt.Sprint("is bound to term ", p.term)
		if p.turn.Waits() {
			state = "waits for its turn"
		} else if p.waits {
			state = "waits"
		}
		lines = append(lines, fmt.Sprintf("undecided %s %s", p.Command.User, state))
	}
	for _, p := range s.asking {
		lines = append(lines, fmt.Sprintf("undecided %s asks the allowance", p.Command.User))
	}
	slices.Sort(lines) // the queue answers several callers in any order
	return lines
}
