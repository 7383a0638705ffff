package wal

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// ErrNothingToCut means that the log is not damaged, or that nothing before the damage is intact.
var ErrNothingToCut = errors.New("there is nothing to cut")

// ErrPlanChanged means that the log has changed since the cut was planned.
var ErrPlanChanged = errors.New("the log has changed since the cut was planned")

// Loss says what a cut would lose.
type Loss struct {
	Damage    Corruption     // the place of the cut
	LastKept  ident.Position // the last entry that is kept
	Entries   int            // number of intact entries after the damage, which are lost
	Lowest    ident.Index    // lowest index of those; 0 if there are none
	Highest   ident.Index    // highest index of those
	Committed ident.Index    // highest commit index found; entries above LastKept up to it are lost
}

func (c Loss) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "The log file %s is damaged at offset %d: %s.\n", c.Damage.File, c.Damage.Offset, c.Damage.Reason)
	fmt.Fprintf(&b, "A cut keeps the entries up to %d (term %d) and drops everything after them.\n", c.LastKept.Index, c.LastKept.Term)
	if c.Entries > 0 {
		fmt.Fprintf(&b, "Lost with it are %d intact entries with indexes %d to %d, and those that can no longer be read.\n",
			c.Entries, c.Lowest, c.Highest)
	} else {
		b.WriteString("No intact entry was found after the damage; entries that can no longer be read are lost.\n")
	}
	if c.Committed > c.LastKept.Index {
		fmt.Fprintf(&b, "Entries up to %d were COMMITTED: acknowledged writes are lost.\n", c.Committed)
	}
	b.WriteString("Term and vote are kept as far as they can be read. A member of a cluster whose log was cut may violate the " +
		"cluster's consistency guarantees. If the store has applied more than is kept, the member " +
		"will not start on this log.\n")
	return b.String()
}

// PlanCut returns what Cut would lose, and changes nothing. It returns ErrNothingToCut if the log
// is intact, or if nothing would be left.
func PlanCut(fs vfs.FS, dir string) (Loss, error) {
	v := &inspector{log: &Log{fs: fs, dir: dir}, out: io.Discard}
	defer v.close()
	if err := v.read(); err != nil {
		return Loss{}, err
	}
	return v.loss()
}

// loss returns what cutting the log at its first damage would lose, or ErrNothingToCut. v.read must have run: it leaves
// the index of the damaged segment in v.stop, and the intact entries and hard state after the damage in v.entries and
// v.state.
func (v *inspector) loss() (Loss, error) {
	switch {
	case v.report.Damage == nil:
		return Loss{}, fmt.Errorf("%w: the log in %s is intact", ErrNothingToCut, v.log.dir)
	case len(v.log.mu.segments) == 0 || v.stop == 0 && v.report.EndOffset == 0:
		return Loss{}, fmt.Errorf("%w: no part of the log in %s before the damage is intact", ErrNothingToCut, v.log.dir)
	}
	c := Loss{Damage: *v.report.Damage, LastKept: v.report.Last, Entries: len(v.entries)}
	if c.Entries > 0 {
		c.Lowest, c.Highest = ident.Index(slices.Min(v.entries)), ident.Index(slices.Max(v.entries))
	}
	c.Committed = ident.Index(max(v.state.commit, v.report.HardState.GetCommit()))
	return c, nil
}

// Cut removes the damaged part of a log and everything after it. It is the last resort of an operator; a member never
// calls it. planned is the result of PlanCut. If the log has changed since then, the error is ErrPlanChanged. The log
// must not be open. After an interrupted cut, call PlanCut and Cut again.
func Cut(fs vfs.FS, dir string, planned Loss) error {
	v := &inspector{log: &Log{fs: fs, dir: dir}, out: io.Discard}
	defer v.close()
	if err := v.read(); err != nil {
		return err
	}
	now, err := v.loss()
	if err != nil {
		return err
	}
	if now != planned {
		return fmt.Errorf("%w; plan it again", ErrPlanChanged)
	}
	have, err := listFiles(fs, dir)
	if err != nil {
		return err
	}
	l := v.log
	last := l.mu.segments[v.stop] // the last segment that is kept
	end := v.report.EndOffset
	if end == 0 { // nothing of the damaged segment is intact
		last = l.mu.segments[v.stop-1]
		end = l.mu.segments[v.stop].previous
	}
	st := l.mu.state
	if v.state.term > st.term {
		st = v.state
	}
	st.commit = min(st.commit, uint64(l.last().Index))
	// The newest segment is removed first, so that a crash leaves the same damage. Then a new
	// segment records where the last kept one ends.
	for _, seq := range slices.Backward(have.segments) {
		if seq <= last.sequence {
			break
		}
		if err := fs.Remove(fs.PathJoin(dir, segmentName(seq))); err != nil {
			return fmt.Errorf("cut the log: %w", err)
		}
		if err := l.syncDir(); err != nil {
			return fmt.Errorf("cut the log: %w", err)
		}
	}
	path, err := l.makeFile(newName, last.size, last.size)
	if err != nil {
		return fmt.Errorf("make a log segment of %d bytes: %w", last.size, err)
	}
	s, err := l.install(path, header{
		sequence: last.sequence + 1, id: l.id, start: l.last(), size: last.size, previous: end, state: st, encrypted: last.encrypted,
	})
	if err != nil {
		return fmt.Errorf("start a log segment after the cut: %w", err)
	}
	return s.file.Close()
}
