package sim

import (
	"hash/fnv"
	"strings"
	"sync"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/testkit/sim/check"
)

// Wanted lists what must happen at least once over a fixed set of seeds. Otherwise the simulator
// would not test the behaviour in these cases.
var Wanted = []string{
	"leader changes", "adopted snapshots", "resumed snapshots", "cut tails", "truncated logs", "overwritten entries", "joint changes",
	"promoted learners", "removed members", "expired leases", "compacted watchers", "refused commands in mixed entries",
	"forwarded commands", "lost and reproposed commands", "lost messages", "doubled messages", "hand-overs", "compactions of the engine",
	"stopped for a bad disk", "refused for want of room", "requests of unknown fate", "progress notifications", "flipped bits", "refused to start from damage",
	"worlds with auth", "refused for want of rights", "worlds of five members", "indexes of keys", "members with packed values",
	"encrypted members with packed values",
	"firewalls", "leaders found gone", "hand-overs by priority", "lasting faults", "worlds with uneven hardware",
	"merges of the reclaimer", "waste freed by the reclaimer",
}

// takenLease is a lease that exists after its first grant. The machine refuses every further grant
// of it.
const takenLease ident.LeaseID = 1 << 40

// entries examines the entries that leaders send, for events that answers do not show.
type entries struct {
	mu       sync.Mutex
	seen     map[ident.Position]bool
	sequence map[uint64]uint64 // the sequence number under which a command was in an entry, by a hash of its member and payload
}

func (e *entries) init() {
	e.seen = map[ident.Position]bool{}
	e.sequence = map[uint64]uint64{}
}

// observe counts events in the messages ms.
func (w *World) observe(ms []transport.Message) {
	w.entries.mu.Lock()
	defer w.entries.mu.Unlock()
	for _, m := range ms {
		if m.Kind == transport.KindForward {
			w.count("forwarded commands")
		}
		if m.Raft == nil {
			continue
		}
		for _, raw := range m.Raft.GetEntries() {
			at := ident.Position{Index: ident.Index(raw.GetIndex()), Term: ident.Term(raw.GetTerm())}
			if w.entries.seen[at] || raw.GetType() != 0 || len(raw.GetData()) == 0 {
				continue
			}
			w.entries.seen[at] = true
			if e, err := command.DecodeEntry(raw.GetData()); err == nil {
				w.observeEntry(&e)
			}
		}
	}
}

func (w *World) observeEntry(e *command.Entry) {
	taken := false
	for i := range e.Commands {
		c := &e.Commands[i]
		if c.Kind == command.KindLeaseGrant {
			g, _, err := command.DecodeLeaseGrant(c.Payload)
			taken = taken || err == nil && ident.LeaseID(g.ID) == takenLease
		}
		if c.Kind != command.KindPut {
			continue
		}
		h := fnv.New64a()
		h.Write([]byte(c.Origin.Member.String()))
		h.Write(c.Payload) // every value is written only once
		if before := w.entries.sequence[h.Sum64()]; before != 0 && before != c.Origin.Sequence {
			w.count("lost and reproposed commands")
		}
		w.entries.sequence[h.Sum64()] = c.Origin.Sequence
	}
	if taken && len(e.Commands) > 1 {
		w.count("refused commands in mixed entries")
	}
}

// logEvents lists events that only a member's log shows.
var logEvents = []struct{ words, count string }{
	{"the rest is a partial write", "cut tails"},
	{"found conflict at index", "overwritten entries"},
	{"electing another one at once", "leaders found gone"},
	{"transferring leadership to a member with a higher", "hand-overs by priority"},
	{"built the key index", "indexes of keys"},
}

// logCounter is a log core that counts messages.
type logCounter struct {
	zapcore.LevelEnabler
	w *World
}

// With returns the same core, because fields are ignored.
func (c logCounter) With([]zap.Field) zapcore.Core { return c }

// Check accepts every message.
func (c logCounter) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return checked.AddCore(e, c)
}

// Write counts a message if it is in said.
func (c logCounter) Write(e zapcore.Entry, _ []zap.Field) error {
	for _, s := range logEvents {
		if strings.Contains(e.Message, s.words) {
			c.w.count(s.count)
		}
	}
	return nil
}

// Sync does nothing.
func (c logCounter) Sync() error { return nil }

// countHistory counts the events that the history shows at the end of a run.
func (w *World) countHistory() {
	leaders := 0
	for _, e := range w.history.Events {
		if e.Kind == check.Leads {
			leaders++
		}
	}
	w.countMany("leader changes", max(leaders-1, 0))
	revoked := map[ident.LeaseID]bool{}
	for _, op := range w.ops {
		if op.Revoke != nil {
			revoked[op.Revoke.ID] = true
		}
		switch {
		case op.Outcome == check.Unknown:
			w.count("requests of unknown fate")
		case strings.Contains(op.Error, "space exceeded"):
			w.count("refused for want of room")
		}
	}
	for _, l := range w.history.Leases {
		if !revoked[l.Lease] {
			w.count("expired leases")
		}
	}
}
