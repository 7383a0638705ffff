package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
)

// The tail is the last segment. A segment's start is the entry before the first that it may contain. A spare is a file
// kept for a future segment. Every record stores how far its segment was synced; a mark stores only that. "trailing"
// describes the bytes after the last valid record: a torn write, unless a record among them says that they were synced.

// Create creates an empty log in dir, which begins after the entry start. It creates dir if necessary. Everything is
// durable when it returns, including the new directories. If dir has a log, the error is ErrExists.
func Create(fs vfs.FS, dir string, id ident.Identity, start ident.Position, o Options) error {
	o = o.withDefaults(fs)
	if err := directory.MakeDir(fs, dir); err != nil {
		return fmt.Errorf("make the log directory %s: %w", dir, err)
	}
	have, err := listFiles(fs, dir)
	if err != nil {
		return err
	}
	if len(have.segments) > 0 {
		return fmt.Errorf("%w in %s; it is not overwritten", ErrExists, dir)
	}
	l := &Log{fs: fs, dir: dir, id: id, opts: o}
	// Spares of an earlier log would contain its records, so they are removed (W5).
	for _, name := range have.spares {
		if err := fs.Remove(fs.PathJoin(dir, name)); err != nil {
			return fmt.Errorf("remove an old spare log segment: %w", err)
		}
	}
	path, err := l.makeFile(newName, o.SegmentBytes, o.SegmentBytes)
	if err != nil {
		return fmt.Errorf("make a log segment of %d bytes: %w", o.SegmentBytes, err)
	}
	s, err := l.install(path, header{begins: true, encrypted: o.Cipher != nil, sequence: 1, id: id, start: start, size: o.SegmentBytes})
	if err != nil {
		return fmt.Errorf("begin the log in %s: %w", dir, err)
	}
	return s.file.Close()
}

// Witness is what the store knows about the log.
type Witness struct {
	// Applied is the last entry that the store has flushed. The log must contain it or begin right after it.
	Applied ident.Position
	// Adopted means that the store was received as a snapshot, and that it is unknown whether the log was reset
	// afterwards. If the log does not contain Applied and does not begin after it, Open resets it.
	Adopted bool
}

// Open recovers the log in dir. The errors are ErrNoLog, ErrIdentity, ErrEncryption, ErrNewerFormat, a *Corruption, or a
// failed read or write. Open changes files only after it has read and accepted all of them. When it returns, the contents of the
// log are durable. After an error, Open may be called again.
func Open(fs vfs.FS, dir string, id ident.Identity, w Witness, o Options) (_ *Log, err error) {
	l := &Log{fs: fs, dir: dir, id: id, opts: o.withDefaults(fs)}
	have, err := listFiles(fs, dir)
	if err != nil {
		return nil, err
	}
	if len(have.segments) == 0 {
		return nil, fmt.Errorf("%w in %s", ErrNoLog, dir)
	}
	defer func() {
		if err != nil {
			closeAll(l.mu.segments)
		}
	}()
	older, err := l.openSegments(have.segments)
	if err != nil {
		return nil, err
	}
	trailing, err := l.recover(w)
	if err != nil {
		return nil, err
	}
	if l.isVoid(l.tail) {
		path := l.tail.path
		closeAll(l.mu.segments)
		l.mu.segments = nil
		if err := errors.Join(fs.Remove(path), l.syncDir()); err != nil {
			return nil, fmt.Errorf("remove the log segment %s, which holds nothing: %w", path, err)
		}
		return Open(fs, dir, id, w, o)
	}
	if err := l.cleanup(have, older); err != nil {
		return nil, fmt.Errorf("clean up the log directory %s: %w", dir, err)
	}
	if err := l.syncRecovered(trailing); err != nil {
		return nil, fmt.Errorf("make the recovered log in %s durable: %w", dir, err)
	}
	if w.Adopted && !l.contains(w.Applied) {
		if err := l.Reset(w.Applied); err != nil {
			return nil, fmt.Errorf("begin the log after the installed snapshot: %w", err)
		}
	}
	if err := l.Mark(); err != nil {
		return nil, err
	}
	return l, nil
}

// isVoid reports whether s, which recovery has just read, was created for entries that overwrite a conflicting suffix,
// and has none of them. The old suffix is then still in earlier segments, with indexes above the start of s. So a last
// segment that a crash has left void must be removed.
func (l *Log) isVoid(s *segment) bool {
	return !s.begins && l.dataEnd == headerSize && s.start.Index < l.last().Index
}

// openSegments opens the segments of the log, from the newest to the oldest or to one that begins the log. It returns
// the sequence numbers of older segments, which an interrupted Reset or Truncate has left.
func (l *Log) openSegments(sequences []uint64) (older []uint64, err error) {
	for i, seq := range slices.Backward(sequences) {
		if i+1 < len(sequences) && sequences[i+1] != seq+1 {
			return nil, &Corruption{l.fs.PathJoin(l.dir, segmentName(sequences[i+1]-1)), 0, "the file is missing"}
		}
		s, err := openSegment(l.fs, l.dir, seq, i == len(sequences)-1)
		if err != nil {
			return nil, err
		}
		l.mu.segments = append([]*segment{s}, l.mu.segments...)
		if s.id != l.id {
			return nil, fmt.Errorf("%w: %s is of %v, and the store is of %v; put the directories back as they belong "+
				"together", ErrIdentity, s.path, s.id, l.id)
		}
		if s.encrypted != (l.opts.Cipher != nil) {
			return nil, fmt.Errorf("%w: %s; put the directories back as they belong together", ErrEncryption, s.path)
		} else if s.encrypted {
			s.aead = l.opts.Cipher(seq)
		}
		if s.begins {
			older = sequences[:i:i]
			break
		}
	}
	for range staleSegments(l.mu.segments) {
		s := l.mu.segments[0]
		older = append(older, s.sequence)
		l.mu.segments = l.mu.segments[1:]
		if err := s.file.Close(); err != nil {
			return nil, fmt.Errorf("close the log segment %s: %w", s.path, err)
		}
	}
	return older, nil
}

// staleSegments returns the number of oldest segments that an interrupted Truncate has left. These are
// the segments that start above a later one. The later one begins with entries that replaced all of
// theirs, and the entries before those were truncated.
func staleSegments(segments []*segment) int {
	first := 0
	for i, s := range segments {
		if s.start.Index < segments[first].start.Index {
			first = i
		}
	}
	return first
}

// recover reads all records, finds the end of the log, and checks that it continues the store that w describes. It
// changes no file. trailing describes the bytes after the last valid record.
func (l *Log) recover(w Witness) (trailing trailingData, err error) {
	l.mu.start = l.mu.segments[0].start
	for i, s := range l.mu.segments {
		l.tail = s
		if l.end, trailing, err = l.readSegment(i, func(scannedRecord) {}); err != nil {
			return trailingData{}, err
		}
	}
	l.mu.end = l.tail.base + l.end
	return trailing, l.checkApplied(w)
}

// readSegment indexes the i-th segment, after those before it, and calls visit for each record. It returns the end of
// the valid records and, for the last segment, what follows them. The error is a *Corruption if the next header, a
// seal or a later record shows that more was synced.
func (l *Log) readSegment(i int, visit func(scannedRecord)) (end int64, trailing trailingData, err error) {
	s, limit, last := l.mu.segments[i], l.mu.segments[i].size, i == len(l.mu.segments)-1
	if !last {
		next := l.mu.segments[i+1]
		if limit = next.previous; limit < headerSize || limit > s.size {
			return 0, trailing, &Corruption{next.path, 0, "the header names an impossible end of the segment before"}
		}
	}
	if i > 0 {
		s.base = l.mu.segments[i-1].base + s.previous
	}
	if err := l.checkHeader(s); err != nil {
		return 0, trailing, err
	}
	l.recordedSync, l.dataEnd = headerSize, headerSize
	sc := newScan(s, limit)
	end, reason, err := sc.all(func(r scannedRecord) error {
		err := l.replay(s, r)
		if err == nil {
			visit(r)
		}
		return err
	})
	if err != nil {
		return end, trailing, wrapSegmentError(s, err)
	}
	if !last {
		if end != limit {
			err = &Corruption{s.path, end, reason + fmt.Sprintf(", and the next segment says that the records go on to %d", limit)}
		}
		return end, trailing, err
	}
	if sealed, err := s.hasSeal(end); err != nil {
		return end, trailing, err
	} else if sealed {
		return end, trailingData{sealed: true}, &Corruption{s.path, end, "the log goes on in " + segmentName(s.sequence+1) + ", which is missing"}
	}
	if i > 0 && l.isVoid(s) {
		if sealed, err := l.mu.segments[i-1].hasSeal(s.previous); err != nil {
			return end, trailing, err
		} else if sealed {
			return end, trailing, &Corruption{s.path, end, reason + ", and a seal says that this was synced"}
		}
	}
	if trailing, err = sc.searchTrailing(end, nil); err != nil {
		return end, trailing, wrapSegmentError(s, err)
	}
	if trailing.gaveUp || trailing.synced > end {
		err = &Corruption{s.path, end, reason + ", and a later record says that this was synced"}
	}
	return end, trailing, err
}

// wrapSegmentError adds the name of the segment to a read error. A Corruption already has it.
func wrapSegmentError(s *segment, err error) error {
	if _, ok := err.(*Corruption); ok {
		return err
	}
	return fmt.Errorf("log segment %s: %w", s.path, err)
}

// checkHeader checks the header of a segment against the segments before it, and adopts its hard state.
func (l *Log) checkHeader(s *segment) error {
	if s.start.Index < l.mu.start.Index || s.start.Index > l.last().Index || l.position(s.start.Index) != s.start {
		return &Corruption{s.path, 0, fmt.Sprintf("the segment starts after entry %d of term %d, which is not in the log before it",
			s.start.Index, s.start.Term)}
	}
	if !s.state.set {
		return nil
	}
	if s.state.commit > uint64(l.last().Index) {
		return &Corruption{s.path, 0, fmt.Sprintf("entries up to %d were committed when the segment began, and the log before it ends with %d",
			s.state.commit, l.last().Index)}
	}
	l.mu.state = s.state
	return nil
}

// replay adds a record that recovery has read to the log in memory. An entry replaces those from its index on, as in
// Raft, and a hard state replaces the last one. The error is a *Corruption if the record cannot follow what is there.
func (l *Log) replay(s *segment, r scannedRecord) error {
	l.recordedSync = max(l.recordedSync, r.synced)
	if r.kind != kindMark {
		l.dataEnd = r.end()
	}
	switch r.kind {
	case kindEntry:
		term, index := binary.LittleEndian.Uint64(r.head), binary.LittleEndian.Uint64(r.head[8:])
		last := l.last()
		if index <= uint64(s.start.Index) || index-1 > uint64(last.Index) {
			return &Corruption{s.path, r.offset, fmt.Sprintf("entry %d cannot follow entry %d", index, last.Index)}
		}
		if before := l.position(ident.Index(index - 1)); term < uint64(before.Term) {
			return &Corruption{s.path, r.offset, fmt.Sprintf("entry %d of term %d follows term %d", index, term, before.Term)}
		}
		l.mu.slots = append(l.mu.slots[:index-uint64(l.mu.start.Index)-1], slot{
			term: term, offset: r.offset, length: r.length, position: s.base + r.offset, segment: s,
		})
	case kindState:
		st := decodeState(r.head)
		if st.commit > uint64(l.last().Index) {
			return &Corruption{s.path, r.offset, fmt.Sprintf("entries up to %d are committed, and the log ends with %d",
				st.commit, l.last().Index)}
		}
		l.mu.state = st
	}
	return nil
}

// checkApplied checks that the log contains the store's applied entry or begins right after it (I6), and raises the
// hard state to what is certain.
func (l *Log) checkApplied(w Witness) error {
	if w.Adopted && !l.contains(w.Applied) {
		return nil // Open resets the log
	}
	if err := l.continues(w.Applied); err != nil {
		return err
	}
	last, st := l.last(), &l.mu.state
	// The commit index of the last hard state may be below the applied index. Raft refuses to start in that case.
	if commit := uint64(max(w.Applied.Index, l.mu.start.Index)); commit > st.commit {
		st.commit, st.set = commit, true
	}
	// The hard state at the end of the last group may be lost. The member has not voted in that
	// term, because a vote would have been synced. So it is safe to raise the term.
	if term := uint64(last.Term); term > st.term {
		st.term, st.vote, st.set = term, 0, true
	}
	return nil
}

// Continues returns a *Corruption unless the log contains the entry applied, with its term, or
// begins right after it (I6). It must not run concurrently with the writer of the log.
func (l *Log) Continues(applied ident.Position) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.continues(applied)
}

// continues returns a *Corruption unless the log contains a, the store's last applied entry, with its term, or begins
// right after it. It takes no lock.
func (l *Log) continues(a ident.Position) error {
	switch last := l.last(); {
	case a.Index > last.Index:
		return &Corruption{l.tail.path, l.end, fmt.Sprintf("the log ends here with entry %d, and the store has applied "+
			"entry %d: entries that were synced are lost", last.Index, a.Index)}
	case a.Index < l.mu.start.Index:
		return &Corruption{l.mu.segments[0].path, 0, fmt.Sprintf("the log begins after entry %d, and the store has applied "+
			"only up to %d: the entries between are missing", l.mu.start.Index, a.Index)}
	case l.position(a.Index).Term != a.Term:
		return &Corruption{l.tail.path, l.end, fmt.Sprintf("entry %d has term %d in the log and term %d in the store: they "+
			"do not belong together", a.Index, l.position(a.Index).Term, a.Term)}
	}
	return nil
}

// contains reports whether the log contains the entry p or begins right after it.
func (l *Log) contains(p ident.Position) bool {
	return p.Index >= l.mu.start.Index && p.Index <= l.last().Index && l.position(p.Index) == p
}

// syncRecovered makes the recovered records durable. Those not known to be synced are written again, because after a
// failed sync they may be only in the page cache. If a torn write follows them, it begins a new segment, whose header
// says where this one ends: the torn data could otherwise become valid again after new records.
func (l *Log) syncRecovered(trailing trailingData) error {
	l.synced = l.recordedSync
	if l.recordedSync < l.end {
		if err := l.rewrite(l.recordedSync, l.end); err != nil {
			return err
		}
	}
	// Sync all segments, because an earlier process with NoSync may have written the older ones.
	for _, s := range l.mu.segments {
		if err := l.syncFile(s.file); err != nil {
			return err
		}
	}
	l.synced = l.end
	if err := l.sealBeforeTail(); err != nil { // a crash may have come before the seal
		return fmt.Errorf("seal the log segment before %s: %w", l.tail.path, err)
	}
	// Zeros, or the old contents of a reused file, are no torn write.
	if !trailing.currentUse && (trailing.zero || l.tail.recycled) {
		return nil
	}
	// Overwriting the torn data with zeros would be less safe: after a failed sync the zeros may be only in the page
	// cache, and the next start would not know.
	l.opts.Logf("the log segment %s ends at offset %d with entry %d; the rest is a partial write that was never "+
		"acknowledged, or a damaged sync mark, and is dropped; the log continues in a new segment", l.tail.path, l.end, l.last().Index)
	return l.roll(header{start: l.last(), state: l.mu.state}, 0)
}

// rewrite reads the data between two offsets of the last segment and writes it again. After a failed sync the page
// cache may hold it as clean, and another sync alone would not bring it to the disk.
func (l *Log) rewrite(from, to int64) error {
	b := make([]byte, min(to-from, windowBytes))
	for from < to {
		b = b[:min(to-from, windowBytes)]
		if err := readFull(l.tail.file, b, from); err != nil {
			return err
		}
		if _, err := l.tail.file.WriteAt(b, from); err != nil {
			return err
		}
		from += int64(len(b))
	}
	return nil
}

// cleanup removes what a crash has left: the segments in older, which are before the start of the log, and unfinished
// files. Of the spare files, which are preallocated for future segments, it keeps up to idleSpares.
func (l *Log) cleanup(have files, older []uint64) error {
	var remove []string
	if len(older) > 0 { // a killed process may not have synced its last removal
		if err := l.syncDir(); err != nil {
			return err
		}
	}
	for _, seq := range older {
		if err := l.fs.Remove(l.fs.PathJoin(l.dir, segmentName(seq))); err != nil {
			return err
		}
		if err := l.syncDir(); err != nil { // one at a time, so that a crash leaves no gap between segments
			return err
		}
	}
	remove = append(remove, have.unfinished...)
	for _, name := range have.spares {
		path := l.fs.PathJoin(l.dir, name)
		info, err := l.fs.Stat(path)
		if err != nil {
			return err
		}
		if info.Size() == l.opts.SegmentBytes && len(l.spares) < idleSpares {
			l.spares = append(l.spares, spare{path: path, recycled: true})
		} else {
			remove = append(remove, name)
		}
	}
	for _, name := range remove {
		if err := l.fs.Remove(l.fs.PathJoin(l.dir, name)); err != nil {
			return err
		}
	}
	// The name of the last segment may not be durable yet either.
	return l.syncDir()
}
