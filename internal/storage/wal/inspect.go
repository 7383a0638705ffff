package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/ident"
)

// Report is the result of Inspect.
type Report struct {
	Identity  ident.Identity
	Encrypted bool           // the data of the entries is encrypted
	Start     ident.Position // the entry before the first
	Last      ident.Position // the last intact entry before the end or the damage
	HardState *pb.HardState  // the last intact hard state before the end or the damage; nil if there is none
	Segments  int            // without leftovers of an interrupted Reset
	Records   int            // intact records before the end or the damage
	Behind    int            // intact records after it; without damage, they were never acknowledged
	End       string         // path of the segment with the end or the damage; empty if no header is readable
	EndOffset int64          // offset of the end or the damage in that segment
	Damage    *Corruption    // nil if Open would accept the log, apart from the check against the store

	log *Log // the entries before the end or the damage; its files are closed
}

// Accepts returns the error with which Open would refuse an intact log, or nil. id is the identity of the store, and w
// has its applied position, which the log must contain or begin right after.
func (r Report) Accepts(id ident.Identity, w Witness) error {
	if r.Identity != id {
		return fmt.Errorf("%w: it is of %v, and the store is of %v", ErrIdentity, r.Identity, id)
	}
	return r.log.checkApplied(w)
}

// Inspect reads the log in dir without changing it, even if it is damaged. It needs no key. It prints a line for
// each record to out, unless out is nil. Damage is part of the report and not an error. Errors are
// ErrNoLog, ErrNewerFormat and failed reads.
func Inspect(fs vfs.FS, dir string, out io.Writer) (Report, error) {
	out = cmp.Or(out, io.Discard)
	v := &inspector{log: &Log{fs: fs, dir: dir}, out: out}
	defer v.close()
	err := v.read()
	return v.report, err
}

// inspector reads as much of a log as possible, for Inspect and Cut.
type inspector struct {
	log    *Log       // read-only; has the segments before the damage
	beyond []*segment // segments after the damage
	out    io.Writer
	report Report

	stop    int       // index of the segment with the end or the damage
	entries []uint64  // indexes of the intact entries after it
	state   hardState // newest intact hard state after it
}

func (v *inspector) close() {
	closeAll(v.log.mu.segments)
	closeAll(v.beyond)
}

func closeAll(segments []*segment) {
	for _, s := range segments {
		s.file.Close() // it was only read
	}
}

// read reads the segments in order up to the first damage, and fills the report. Behind the damage or the
// end, it looks for records that are still intact.
func (v *inspector) read() error {
	have, err := listFiles(v.log.fs, v.log.dir)
	if err != nil {
		return err
	}
	if len(have.segments) == 0 {
		return fmt.Errorf("%w in %s", ErrNoLog, v.log.dir)
	}
	if err := v.open(have.segments); err != nil {
		return err
	}
	l, r := v.log, &v.report
	stopped := false // at damage in a segment with an intact header
	for i, s := range l.mu.segments {
		v.print(s)
		from := int64(headerSize)
		if !stopped {
			if i == 0 {
				l.mu.start = s.start
			}
			end, trailing, err := l.readSegment(i, func(rec scannedRecord) {
				r.Records++
				fmt.Fprintln(v.out, rec.describe())
			})
			if trailing.sealed && r.Damage != nil { // that says what is wrong with the next segment
				err = nil
			}
			var c *Corruption
			if stopped = errors.As(err, &c); stopped {
				r.Damage = c
			} else if err != nil {
				return err
			}
			v.stop, r.End, r.EndOffset = i, s.path, end
			l.tail, l.end = s, end
			from = max(from, end)
			if !stopped && i+1 < len(l.mu.segments) {
				continue
			}
		}
		if err := v.salvage(s, from); err != nil {
			return err
		}
	}
	for _, s := range v.beyond {
		v.print(s)
		if err := v.salvage(s, headerSize); err != nil {
			return err
		}
	}
	if len(l.mu.segments) > 0 {
		r.Identity, r.Encrypted, r.Start, r.Last = l.id, l.mu.segments[0].encrypted, l.mu.start, l.last()
		r.HardState, r.Segments, r.log = l.mu.state.proto(), len(l.mu.segments), l
	}
	return nil
}

// open opens the segments with these sequence numbers, from the newest back to the one that begins the log. If one is
// missing, foreign or has a damaged header, those after it move to v.beyond. So the log is left with the segments
// before the first damage.
func (v *inspector) open(sequences []uint64) error {
	l := v.log
	for i, seq := range slices.Backward(sequences) {
		if i+1 < len(sequences) && sequences[i+1] != seq+1 {
			v.unreadable(&Corruption{l.fs.PathJoin(l.dir, segmentName(sequences[i+1]-1)), 0, "the file is missing"})
		}
		s, err := openSegment(l.fs, l.dir, seq, false)
		if c, ok := errors.AsType[*Corruption](err); ok {
			v.unreadable(c)
			continue
		} else if err != nil {
			return err
		}
		if len(l.mu.segments) > 0 && s.id != l.mu.segments[0].id {
			v.unreadable(&Corruption{l.mu.segments[0].path, 0, fmt.Sprintf("the segment is of %v, and the one before it of %v",
				l.mu.segments[0].id, s.id)})
		}
		l.mu.segments, l.id = append([]*segment{s}, l.mu.segments...), s.id
		if s.begins {
			break
		}
	}
	n := staleSegments(l.mu.segments)
	closeAll(l.mu.segments[:n])
	l.mu.segments = l.mu.segments[n:]
	return nil
}

// unreadable records damage after the segments that will still be opened, and before those that are open.
func (v *inspector) unreadable(c *Corruption) {
	v.report.Damage = c
	v.beyond = append(v.log.mu.segments, v.beyond...)
	v.log.mu.segments = nil
	fmt.Fprintf(v.out, "%s: %s\n", c.File, c.Reason)
}

func (v *inspector) print(s *segment) {
	fmt.Fprintf(v.out, "%s: %v, starts after entry %d of term %d, %d bytes\n", s.path, s.id, s.start.Index, s.start.Term, s.size)
}

// salvage prints the records that are still intact in s from the offset from on, past the end or the damage. It notes
// their entry indexes and the newest hard state, to tell what a cut would lose.
func (v *inspector) salvage(s *segment, from int64) error {
	if s.state.set && from == headerSize {
		v.keepState(s.state)
	}
	_, err := newScan(s, s.size).searchTrailing(from, func(r scannedRecord) error {
		fmt.Fprintln(v.out, r.describe(), "(behind the end)")
		v.report.Behind++
		switch r.kind {
		case kindEntry:
			v.entries = append(v.entries, binary.LittleEndian.Uint64(r.head[8:]))
		case kindState:
			v.keepState(decodeState(r.head))
		}
		return nil
	})
	if err != nil {
		return wrapSegmentError(s, err)
	}
	return nil
}

// keepState remembers the hard state with the highest term, so that Cut does not lose term and vote.
func (v *inspector) keepState(s hardState) {
	if s.term >= v.state.term {
		v.state = s
	}
}

// describe returns a line that describes the record. An entry's head is term (8), index (8) and type (1). A mark has no
// payload; it only says how far the log was synced.
func (r scannedRecord) describe() string {
	at := fmt.Sprintf("  %10d  synced %-10d", r.offset, r.synced)
	switch r.kind {
	case kindEntry:
		le := binary.LittleEndian
		return fmt.Sprintf("%s entry %d term %d %v, %d bytes", at, le.Uint64(r.head[8:]), le.Uint64(r.head),
			pb.EntryType(r.head[16]), r.length-len(r.head))
	case kindState:
		st := decodeState(r.head)
		return fmt.Sprintf("%s hard state term %d vote %x commit %d", at, st.term, st.vote, st.commit)
	}
	return at + " mark"
}

// IsPlain reports whether dir has a log that is not encrypted. It reads only headers. Unreadable segments do not count.
func IsPlain(fs vfs.FS, dir string) bool {
	have, _ := listFiles(fs, dir)
	for _, sequence := range have.segments {
		if s, err := openSegment(fs, dir, sequence, false); err == nil {
			s.file.Close() // it was only read
			return !s.encrypted
		}
	}
	return false
}
