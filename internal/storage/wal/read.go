package wal

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
)

// l.mu.start is the entry before the first. l.mu.slots has the place in the files of each later entry, and l.mu.cache
// the newest entries themselves. A reader pins a segment, so that truncation neither closes nor reuses its file.

// entryOverhead is the approximate size of an entry in the cache without its data.
const entryOverhead = 96

// last returns the position of the last entry. The caller holds Log.mu.
func (l *Log) last() ident.Position {
	n := len(l.mu.slots)
	if n == 0 {
		return l.mu.start
	}
	return ident.Position{Index: l.mu.start.Index + ident.Index(n), Term: ident.Term(l.mu.slots[n-1].term)}
}

// position returns the position of the entry i, which must be between start.Index and the last
// index. The caller holds Log.mu.
func (l *Log) position(i ident.Index) ident.Position {
	if i == l.mu.start.Index {
		return l.mu.start
	}
	return ident.Position{Index: i, Term: ident.Term(l.mu.slots[i-l.mu.start.Index-1].term)}
}

// FirstIndex returns the index of the first entry, or LastIndex+1 if the log is empty.
func (l *Log) FirstIndex() ident.Index {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.start.Index + 1
}

// LastIndex returns the index of the last entry. If the log is empty, it is that of the entry before the first.
func (l *Log) LastIndex() ident.Index {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last().Index
}

// Last returns the index and the term of the last entry.
func (l *Log) Last() ident.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last()
}

// Term returns the term of the entry i, which can be between FirstIndex-1 and LastIndex. Otherwise
// the error is raft.ErrCompacted or raft.ErrUnavailable.
func (l *Log) Term(i ident.Index) (ident.Term, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case i < l.mu.start.Index:
		return 0, raft.ErrCompacted
	case i > l.last().Index:
		return 0, raft.ErrUnavailable
	}
	return l.position(i).Term, nil
}

// Entries returns the entries from lo up to but not including hi. It returns at least one entry, and otherwise at most
// maxBytes, counted as Raft does. The caller owns the slice, but must not change the entries. The error is
// raft.ErrCompacted if lo is below FirstIndex, and raft.ErrUnavailable if hi is above LastIndex+1. Entries that are not
// in the cache are read from the files, where damage is reported as a *Corruption.
func (l *Log) Entries(lo, hi ident.Index, maxBytes uint64) ([]*pb.Entry, error) {
	l.mu.Lock()
	first, last := l.mu.start.Index+1, l.last().Index
	switch {
	case lo < first:
		l.mu.Unlock()
		return nil, raft.ErrCompacted
	case hi > last+1 || lo > hi:
		l.mu.Unlock()
		return nil, raft.ErrUnavailable
	case lo == hi:
		l.mu.Unlock()
		return nil, nil
	}
	slots := l.mu.slots[lo-first : hi-first]
	n, size := 0, uint64(0)
	for ; n < len(slots); n++ {
		size += entryBytes(slots[n].term, uint64(lo)+uint64(n), slots[n].length-slots[n].segment.overhead())
		if size > maxBytes && n > 0 {
			break
		}
	}
	out := make([]*pb.Entry, n)
	fromFile := n
	if cacheFirst := last + 1 - ident.Index(len(l.mu.cache)); lo+ident.Index(n) > cacheFirst {
		fromFile = 0
		if lo < cacheFirst {
			fromFile = int(cacheFirst - lo)
		}
		copy(out[fromFile:], l.mu.cache[lo+ident.Index(fromFile)-cacheFirst:])
	}
	if fromFile == 0 {
		l.mu.Unlock()
		return out, nil
	}
	slots = append([]slot(nil), slots[:fromFile]...)
	for i := range slots {
		slots[i].segment.pins++
	}
	l.mu.Unlock()

	err := readBack(slots, uint64(lo), out)

	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range slots {
		s := slots[i].segment
		if s.pins--; s.pins == 0 && s.retired {
			s.file.Close() // it was only read
		}
	}
	if err != nil {
		return nil, err
	}
	return out, nil
}

// readBack reads entries from the segment files into out. slots are their places, and lo is the index of the first. The
// caller keeps those segments from being closed or reused.
func readBack(slots []slot, lo uint64, out []*pb.Entry) error {
	for i := 0; i < len(slots); {
		// One window serves all consecutive entries in a segment.
		j := i + 1
		for j < len(slots) && slots[j].segment == slots[i].segment {
			j++
		}
		sc := newScan(slots[i].segment, slots[j-1].offset+recordSize(slots[j-1].length))
		for ; i < j; i++ {
			e, err := sc.entry(slots[i], lo+uint64(i))
			if err != nil {
				return fmt.Errorf("read entry %d back: %w", lo+uint64(i), err)
			}
			out[i] = e
		}
	}
	return nil
}

// entry reads and decrypts the entry at the place s, and checks that it has the expected term and index; its payload
// begins with those two. Damage is a *Corruption.
func (sc *scan) entry(s slot, index uint64) (*pb.Entry, error) {
	r, reason, err := sc.at(s.offset)
	if err != nil {
		return nil, fmt.Errorf("log segment %s: %w", s.segment.path, err)
	}
	if reason == "" {
		payload, err := sc.bytes(s.offset+recordHead, r.length)
		if err != nil {
			return nil, fmt.Errorf("log segment %s: %w", s.segment.path, err)
		}
		le := binary.LittleEndian
		if r.kind != kindEntry || r.length != s.length || le.Uint64(payload) != s.term || le.Uint64(payload[8:]) != index {
			reason = "a different record is where the entry was written"
		} else if data, ok := s.segment.data(payload); ok {
			return newEntry(payload[:entryHead], data), nil
		} else {
			reason = "the entry was changed after it was encrypted"
		}
	}
	return nil, &Corruption{s.segment.path, s.offset, reason}
}

// replace adds entries, which were written to the tail at offsets, and removes all earlier ones
// from the first one's index on. The caller holds Log.mu.
func (l *Log) replace(entries []*pb.Entry, offsets []int64) {
	keep := entries[0].GetIndex() - uint64(l.mu.start.Index) - 1
	if drop := uint64(len(l.mu.slots)) - keep; drop > 0 {
		// Readers copy what they need under the lock, so both slices may be overwritten.
		l.mu.slots = l.mu.slots[:keep]
		stay := max(0, len(l.mu.cache)-int(drop))
		for i, e := range l.mu.cache[stay:] {
			l.mu.cached -= cacheCost(e)
			l.mu.cache[stay+i] = nil
		}
		l.mu.cache = l.mu.cache[:stay]
	}
	for i, e := range entries {
		l.mu.slots = append(l.mu.slots, slot{
			term: e.GetTerm(), offset: offsets[i], length: l.tail.overhead() + len(e.GetData()),
			position: l.tail.base + offsets[i], segment: l.tail,
		})
		l.mu.cache = append(l.mu.cache, e)
		l.mu.cached += cacheCost(e)
	}
	for l.mu.cached > l.opts.CacheBytes && len(l.mu.cache) > 0 {
		l.evictOne()
	}
}

func cacheCost(e *pb.Entry) int64 { return int64(len(e.GetData())) + entryOverhead }

// evictOne removes the oldest entry from the cache. The caller holds Log.mu.
func (l *Log) evictOne() {
	l.mu.cached -= cacheCost(l.mu.cache[0])
	l.mu.cache[0] = nil
	l.mu.cache = l.mu.cache[1:]
	if len(l.mu.cache) == 0 {
		l.mu.cache = nil
		invariant.Check(l.mu.cached == 0, "an empty cache counts %d bytes", l.mu.cached)
	}
}

// Evict removes the entries up to through from the cache, because they were applied and sent. They stay in the log.
func (l *Log) Evict(through ident.Index) {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := l.last().Index
	for len(l.mu.cache) > 0 && last+1-ident.Index(len(l.mu.cache)) <= through {
		l.evictOne()
	}
}

// SizeSince returns the size of the log after the entry i. A start with the applied index i would
// have to read and apply that much.
func (l *Log) SizeSince(i ident.Index) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	i = max(i, l.mu.start.Index)
	if i >= l.last().Index {
		return 0
	}
	return l.mu.end - l.mu.slots[i-l.mu.start.Index].position
}

// Bytes returns the total size of the segments on disk, without spares.
func (l *Log) Bytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	var n int64
	for _, s := range l.mu.segments {
		n += s.size
	}
	return n
}
