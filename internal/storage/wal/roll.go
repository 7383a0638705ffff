package wal

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
)

// A spare is a preallocated file of full size. A roll begins the next segment by writing a header into a spare and
// renaming it. A group is what one Append writes. A segment's start is the entry before the first that it may contain.

// spareStep is the number of bytes that MakeSpare writes before each sync, if it cannot allocate them.
const spareStep = 1 << 20

// PrepareSpare creates a spare segment if there is none, so that the next roll only renames a file.
// It may write and sync SegmentBytes, so call it when nothing else is waiting. If it fails, for
// example because the disk is full, the log stays usable.
func (l *Log) PrepareSpare() error {
	if err := l.usable(); err != nil {
		return err
	}
	if len(l.spares) > 0 {
		return nil
	}
	made, err := l.makeFile(newName, l.opts.SegmentBytes, l.opts.SegmentBytes)
	if err != nil {
		return fmt.Errorf("make a spare log segment of %d bytes in %s: %w", l.opts.SegmentBytes, l.dir, err)
	}
	return l.AddSpare(made)
}

// WantsSpare reports whether there is no spare segment, so that the next roll would have to create one.
func (l *Log) WantsSpare() bool { return l.failed == nil && !l.closed && len(l.spares) == 0 }

// MakeSpare creates a file for AddSpare, in small steps. It may run at the same time as any other method, but only one
// call at a time, and it must end before Close. If it fails, the log stays usable.
func (l *Log) MakeSpare() (path string, err error) {
	path, err = l.makeFile(aheadName, l.opts.SegmentBytes, spareStep)
	if err != nil {
		return "", fmt.Errorf("make a spare log segment of %d bytes in %s: %w", l.opts.SegmentBytes, l.dir, err)
	}
	return path, nil
}

// AddSpare takes the file at made, from MakeSpare, as the preallocated file for the next segment (a spare). If there is
// a spare already, the file is removed.
func (l *Log) AddSpare(made string) error {
	if err := l.usable(); err != nil {
		return err
	}
	if len(l.spares) > 0 {
		return l.fs.Remove(made)
	}
	path := l.sparePath(l.tail.sequence + 1)
	if err := l.fs.Rename(made, path); err != nil {
		return fmt.Errorf("name a spare log segment: %w", err)
	}
	l.spares = append(l.spares, spare{path: path})
	return nil
}

// DropSpare removes one of the files kept for future segments, if there are more than an idle log needs, and reports
// whether it has.
func (l *Log) DropSpare() (dropped bool, err error) {
	if err := l.usable(); err != nil || len(l.spares) <= idleSpares {
		return false, err
	}
	last := len(l.spares) - 1
	path := l.spares[last].path
	l.spares = l.spares[:last]
	if err := l.fs.Remove(path); err != nil {
		return false, fmt.Errorf("remove a spare log segment: %w", err)
	}
	return true, nil
}

// sparePath returns a path for a spare with the given number, or with the next one that is free.
func (l *Log) sparePath(number uint64) string {
	for ; ; number++ {
		path := l.fs.PathJoin(l.dir, fmt.Sprintf("%016x%s", number, spareSuffix))
		if !slices.ContainsFunc(l.spares, func(s spare) bool { return s.path == path }) {
			return path
		}
	}
}

// takeFile returns a file for the next segment, and its size. It has room for recordBytes of records, a mark and a
// seal. That is a preallocated spare, or a new file if the records exceed the size of a segment.
func (l *Log) takeFile(recordBytes int64) (file spare, size int64, err error) {
	need := headerSize + recordBytes + endRoom
	if need <= l.opts.SegmentBytes {
		if err := l.PrepareSpare(); err != nil {
			return spare{}, 0, err
		}
		return l.spares[0], l.opts.SegmentBytes, nil
	}
	path, err := l.makeFile(newName, need, need)
	if err != nil {
		return spare{}, 0, fmt.Errorf("make a log segment of %d bytes: %w", need, err)
	}
	return spare{path: path}, need, nil
}

// roll syncs the log and begins the next segment, with room for recordBytes. In h the caller sets the entry before the
// segment's first, the hard state, and whether older segments are to be ignored. If the file cannot be created, the log
// is unchanged. After any other error it is unusable.
func (l *Log) roll(h header, recordBytes int64) error {
	taken, size, err := l.takeFile(recordBytes)
	if err != nil {
		return err
	}
	// Everything before must be durable before the new segment can be found (W4).
	if err := l.Sync(); err != nil {
		return err
	}
	h.sequence, h.id, h.size, h.recycled = l.tail.sequence+1, l.id, size, taken.recycled
	h.encrypted = l.tail.encrypted
	if !h.begins {
		h.previous = l.end
	}
	s, err := l.install(taken.path, h)
	if err != nil {
		return l.fail(fmt.Sprintf("begin log segment %016x", h.sequence), err)
	}
	if overwrites := !h.begins && h.start.Index < l.LastIndex(); overwrites {
		l.sealAfterSync = true
	} else if err := l.writeSeal(l.tail.file, l.tail, l.end); err != nil {
		return l.fail("seal "+l.tail.path, errors.Join(err, s.file.Close()))
	}
	if len(l.spares) > 0 && l.spares[0].path == taken.path {
		l.spares = l.spares[1:]
	}
	s.base = l.tail.base + l.end
	l.tail = s
	l.end, l.synced, l.recordedSync, l.dataEnd = headerSize, headerSize, headerSize, headerSize
	l.mu.Lock()
	l.mu.segments = append(l.mu.segments, s)
	l.mu.end = s.base + l.end
	l.mu.Unlock()
	return nil
}

// install writes the header to the file at path and renames the file to its final name. Each step
// is durable before the next.
func (l *Log) install(path string, h header) (*segment, error) {
	f, err := l.fs.OpenReadWrite(path, category)
	if err != nil {
		return nil, err
	}
	s := &segment{
		header: h, path: l.fs.PathJoin(l.dir, segmentName(h.sequence)), file: f,
		seed: checksumSeed(h.id.Incarnation, h.sequence),
	}
	if l.opts.Cipher != nil {
		s.aead = l.opts.Cipher(h.sequence)
	}
	if err := l.writeHeaderAndRename(f, path, s); err != nil {
		f.Close()
		return nil, err
	}
	return s, nil
}

// writeHeaderAndRename turns the preallocated file f at path into the segment s. The header is synced before the
// rename, so a file with a segment's name always has a valid one.
func (l *Log) writeHeaderAndRename(f vfs.File, path string, s *segment) error {
	// OpenReadWrite has created an empty file if the spare was missing.
	if info, err := f.Stat(); err != nil {
		return err
	} else if info.Size() < s.size {
		return fmt.Errorf("%s has %d bytes and was made with %d", path, info.Size(), s.size)
	}
	if _, err := f.WriteAt(s.header.encode(), 0); err != nil {
		return fmt.Errorf("write the header: %w", err)
	}
	if err := l.syncFile(f); err != nil {
		return fmt.Errorf("sync the header: %w", err)
	}
	if err := l.fs.Rename(path, s.path); err != nil {
		return err
	}
	return l.syncDir()
}

// Truncate removes the entries up to through. The log then begins after through, whose term stays
// known. Only whole segments become spares or are removed, so the files may contain more, and the
// next Open may begin earlier. Truncate does nothing if the log begins there or later. The caller
// must be sure that the store has flushed through, because a restart replays all later entries (I3).
func (l *Log) Truncate(through ident.Index) error {
	if err := l.usable(); err != nil {
		return err
	}
	if through < l.FirstIndex() {
		return nil
	}
	return l.truncate(through)
}

// truncate drops the entries up to through, which must be between the start of the log and its last index. The segments
// that are no longer needed are kept for reuse or removed.
func (l *Log) truncate(through ident.Index) error {
	l.mu.Lock()
	if last := l.last().Index; through > last {
		l.mu.Unlock() // release the lock before a possible panic
		invariant.Check(false, "truncate through %d, and the last entry is %d", through, last)
	}
	first := l.firstAfter(through)
	start := l.position(through)
	keep := l.mu.slots[through-l.mu.start.Index:]
	if cap(keep) > 2*len(keep)+64 {
		keep = append(make([]slot, 0, len(keep)+64), keep...) // frees the memory of the old slots
	}
	l.mu.slots, l.mu.start = keep, start
	for len(l.mu.cache) > len(keep) {
		l.evictOne()
	}
	old := slices.Clone(l.mu.segments[:first])
	l.mu.segments = slices.Clone(l.mu.segments[first:])
	l.mu.Unlock()
	for _, s := range old {
		if err := l.discard(s); err != nil {
			return l.fail("release the log segment "+s.path, err)
		}
	}
	return nil
}

// firstAfter returns the index of the newest segment with which the log can begin once the entries up to through are
// dropped. It must start at or before through, and not above a later segment. And the entry after its start must not be
// in an earlier segment, as it is if a crash lost the entries that were to replace it. The caller holds the lock.
func (l *Log) firstAfter(through ident.Index) int {
	lowest := l.mu.segments[len(l.mu.segments)-1].start.Index // lowest start of the later segments
	for i, s := range slices.Backward(l.mu.segments[1:]) {
		lowest = min(lowest, s.start.Index)
		if s.start.Index > through || s.start.Index > lowest {
			continue
		}
		switch next := s.start.Index + 1; {
		case next <= l.mu.start.Index: // truncated before, so the log cannot begin here
		case next > l.last().Index, l.mu.slots[next-l.mu.start.Index-1].segment.sequence >= s.sequence:
			return i + 1
		}
	}
	return 0
}

// discard keeps the file of an old segment for reuse, or removes it if it is being read, is to be purged, has another
// size, or enough are kept. It syncs the directory each time: older segments must be gone before newer ones, so that a
// missing segment always means damage (W4).
func (l *Log) discard(s *segment) error {
	l.mu.Lock()
	free := s.pins == 0
	err := s.retire()
	l.mu.Unlock()
	if err != nil {
		return err
	}
	if free && s.sequence > l.purged && s.size == l.opts.SegmentBytes && len(l.spares) < maxSpares {
		path := l.sparePath(s.sequence)
		if err := l.fs.Rename(s.path, path); err != nil {
			return err
		}
		l.spares = append(l.spares, spare{path: path, recycled: true})
	} else if err := l.fs.Remove(s.path); err != nil {
		return err
	}
	return l.syncDir()
}

// Reset empties the log and lets it begin after start, as is necessary after a snapshot was
// adopted. Term and vote are kept, but the term is at least that of start. The commit index becomes
// that of start. Everything is durable when Reset returns.
func (l *Log) Reset(start ident.Position) error {
	if err := l.usable(); err != nil {
		return err
	}
	l.mu.Lock()
	st := l.mu.state
	l.mu.Unlock()
	st.set, st.commit = true, uint64(start.Index)
	if term := uint64(start.Term); term > st.term {
		st.term, st.vote = term, 0
	}
	if err := l.roll(header{begins: true, start: start, state: st}, 0); err != nil {
		return err
	}
	l.mu.Lock()
	n := len(l.mu.segments) - 1
	old := slices.Clone(l.mu.segments[:n])
	l.mu.segments = slices.Clone(l.mu.segments[n:])
	l.mu.start, l.mu.state = start, st
	l.mu.slots, l.mu.cache, l.mu.cached = nil, []*pb.Entry(nil), 0
	l.mu.Unlock()
	for _, s := range old {
		if err := l.discard(s); err != nil {
			return l.fail("release the log segment "+s.path, err)
		}
	}
	return nil
}
