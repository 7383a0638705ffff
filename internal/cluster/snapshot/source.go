package snapshot

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/state/member"
	"holdfast/internal/storage/store"
)

// chunkBytes is the size at which a chunk is complete. A single record may be larger.
const chunkBytes = 1 << 20

// ErrClosed means that a Source is closed, because its transfer has ended or its view has expired.
var ErrClosed = errors.New("the snapshot is closed")

// chunkStart is the start of a chunk.
type chunkStart struct {
	number uint64
	after  []byte // key of the previous record; nil at the beginning
	totals totals // for all earlier chunks
}

// Source presents a consistent view of a store as a sequence of chunks (Z1), the latest of which can be read again (Z2).
// Pieces are ranges of records that the receiver has from an interrupted transfer; equal ones are not sent.
type Source struct {
	header    Header
	diskBytes uint64
	confState *raftpb.ConfState
	chunk     int // approximate size of a chunk in bytes

	mu struct {
		sync.Mutex
		db     *store.DB
		view   *store.Snapshot // nil when closed
		next   chunkStart      // start of the next new chunk
		end    uint64          // number of the last chunk; 0 while it is unknown
		recent []chunkRecipe   // of the last chunks with records
		buffer []byte

		comparison
	}
}

// Open takes a view of a store. id must be unique among the snapshots of this member. Open does not
// block writers or wait for them. Until Close, deleted data keeps its disk space.
func Open(db *store.DB, id uint64) (*Source, error) {
	if err := db.EnterForKeys(); err != nil {
		return nil, err
	}
	view := db.Snapshot()
	s, err := open(db, view, id)
	if err != nil {
		err = errors.Join(fmt.Errorf("open a snapshot of the store: %w", err), view.Close())
		db.Leave()
		return nil, err
	}
	return s, nil
}

// open reads the header and the configuration from view, and returns a Source that stands before the first records.
func open(db *store.DB, view *store.Snapshot, id uint64) (*Source, error) {
	a, err := store.ReadApplied(view)
	if err != nil {
		return nil, err
	}
	_, confState, err := member.Load(view)
	if err != nil {
		return nil, err
	}
	files := db.Bytes()
	s := &Source{
		header: Header{
			ID:             id,
			Cluster:        db.Identity.Cluster,
			Position:       a.Position,
			Revision:       a.Revision,
			Bytes:          max(db.Usage(), uint64(a.LiveBytes)),
			StoreFormat:    store.FormatVersion,
			MachineVersion: a.MachineVersion,
		},
		diskBytes: files.Versions + files.Others,
		confState: confState,
		chunk:     chunkBytes,
	}
	s.mu.db, s.mu.view = db, view
	s.mu.next.number = 1
	s.mu.next.totals.chain(appendHeader(nil, s.header))
	return s, nil
}

// ID returns the id that was passed to Open.
func (s *Source) ID() uint64 { return s.header.ID }

// Header returns the header of the snapshot.
func (s *Source) Header() Header { return s.header }

// ConfState returns Raft's configuration in the view. The caller must not change it.
func (s *Source) ConfState() *raftpb.ConfState { return s.confState }

// View returns the view of the store, for callers that read only a part of it. The Source closes it.
func (s *Source) View() store.Reader {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.view
}

// Size returns the approximate size of the snapshot in bytes.
func (s *Source) Size() int64 { return int64(s.header.Bytes) }

// DiskBytes returns the size of the store's current files. A Builder writes about as much, or less. Unlike Size, it
// takes compression into account.
func (s *Source) DiskBytes() uint64 { return s.diskBytes }

// Close releases the view. It may be called at any time and several times. Chunk then returns ErrClosed.
func (s *Source) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.view == nil {
		return nil
	}
	err := s.mu.view.Close()
	s.mu.db.Leave()
	s.mu.view, s.mu.db, s.mu.recent, s.mu.buffer = nil, nil, nil, nil
	s.mu.comparison = comparison{}
	return store.WrapRead("close a snapshot of the store", err)
}

// Chunk returns the chunk with this number, and io.EOF after the last one. The bytes are valid until the next call. A
// recent chunk can be requested again, and has the same bytes; for an older one the error is ErrChunkExpired.
func (s *Source) Chunk(number uint64) ([]byte, error) {
	for {
		if number > 0 {
			if err := s.fetchPieces(number); err != nil {
				return nil, err
			}
		}
		chunk, found, err := s.advance(number)
		if found || err != nil {
			return chunk, err
		}
	}
}

// advance returns the chunk with this number if it is the next one or an earlier one. Otherwise it
// makes the next chunk and returns false.
func (s *Source) advance(number uint64) (chunk []byte, found bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.view == nil {
		return nil, false, ErrClosed
	}
	if number == 0 {
		s.mu.buffer = appendHeader(beginChunk(s.mu.buffer), s.header)
		return sealChunk(s.mu.buffer, kindHead, 0), true, nil
	}
	if s.mu.end != 0 && number > s.mu.end {
		return nil, false, io.EOF
	}
	at, kind := s.mu.next.number, byte(0)
	if number < at {
		at = number
		kind, err = s.rebuildChunk(number)
	} else {
		kind, err = s.buildChunk()
	}
	switch {
	case err != nil:
		return nil, false, fmt.Errorf("read chunk %d of a snapshot: %w", at, err)
	case kind == 0: // no chunk was made: the receiver must first be asked what it has
		return nil, false, nil
	case at == number:
		return sealChunk(s.mu.buffer, kind, number), true, nil
	case kind == kindEnd:
		return nil, false, io.EOF
	}
	return nil, false, nil
}

// buildChunk writes the next chunk to the buffer and returns its kind: records, a reference to records that the
// receiver already has, or the end. It returns 0 and makes no chunk if the receiver must first be asked what else it
// has.
func (s *Source) buildChunk() (kind byte, err error) {
	if s.mu.ask != nil {
		kind, ok, err := s.compare()
		if ok || err != nil || s.mu.ask != nil {
			return kind, err
		}
	}
	r, err := s.read(s.mu.next, nil, s.chunk)
	if err != nil {
		return 0, err
	}
	if r.last == nil {
		s.mu.buffer = appendEnd(s.mu.buffer, r.next.totals)
		s.mu.end = r.next.number
		return kindEnd, nil // next is unchanged, because nothing follows the end
	}
	s.finishRecords(r, r.last)
	return kindRecords, nil
}

// finishRecords makes the records in the buffer the next chunk, and returns its recipe. The chunk after it begins
// behind the key after.
func (s *Source) finishRecords(r recordSpan, after []byte) *chunkRecipe {
	if len(s.mu.recent) == maxRecent {
		s.mu.recent = slices.Delete(s.mu.recent, 0, maxRecent/2)
	}
	s.mu.recent = append(s.mu.recent, chunkRecipe{start: s.mu.next, last: r.last})
	r.next.totals.chain(s.mu.buffer[headLen:])
	s.mu.next = chunkStart{r.next.number + 1, after, r.next.totals}
	return &s.mu.recent[len(s.mu.recent)-1]
}

// recordSpan describes the records that read has written to the buffer.
type recordSpan struct {
	next      chunkStart // the start after these records; its number and key are not updated
	last      []byte     // key of the last record; nil if there are no records
	complete  bool       // there are no more records up to the key until
	exhausted bool       // there are no more records at all
}

// read writes the records after at to the buffer, as the payload of a chunk. It stops after the key until, unless that
// is nil, and when the payload reaches maxBytes, unless that is 0. Each call has its own iterator, because an iterator
// keeps memtables and files from being freed.
func (s *Source) read(at chunkStart, until []byte, maxBytes int) (r recordSpan, err error) {
	b := beginChunk(s.mu.buffer)
	it, err := s.mu.view.NewIter(nil)
	if err != nil {
		return r, store.WrapRead("open an iterator", err)
	}
	defer it.Close()
	ok := false
	if at.after == nil {
		ok = it.First()
	} else if ok = it.SeekGE(at.after); ok && store.Compare(it.Key(), at.after) == 0 {
		ok = it.Next()
	}
	r.next = at
	for ; ok; ok = it.Next() {
		if store.IsLocal(it.Key()) {
			continue
		}
		if until != nil && store.Compare(it.Key(), until) > 0 {
			r.complete = true
			break
		}
		if maxBytes > 0 && len(b)-headLen >= maxBytes {
			break
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return r, store.WrapRead("read a record", err)
		}
		b = appendRecord(b, r.last, it.Key(), value)
		r.last = append(r.last[:0], it.Key()...)
		r.next.totals.records++
		r.next.totals.bytes += uint64(len(it.Key()) + len(value))
	}
	if err := it.Error(); err != nil {
		return r, store.WrapRead("read records", err)
	}
	if !ok {
		r.complete, r.exhausted = true, true
	}
	s.mu.buffer = b
	return r, nil
}

// maxRecent is the number of recipes that a Source keeps. Half of it is more than the number
// of chunks that a sender has in flight.
const maxRecent = 1024

// ErrChunkExpired means that a chunk cannot be made again. A new transfer is necessary, which reuses what has arrived.
var ErrChunkExpired = errors.New("the chunk was sent too long ago to be made again")

// chunkRecipe says how to make a chunk again.
type chunkRecipe struct {
	start chunkStart
	known []byte // payload of a chunk that refers to a piece
	last  []byte // otherwise, key of the last record
}

// rebuildChunk writes a chunk that was sent before to the buffer again, and returns its kind. Only the key ranges of
// recent chunks are remembered; for an older one it returns ErrChunkExpired.
func (s *Source) rebuildChunk(number uint64) (kind byte, err error) {
	for _, recipe := range s.mu.recent {
		if recipe.start.number != number {
			continue
		}
		if recipe.known != nil {
			s.mu.buffer = append(beginChunk(s.mu.buffer), recipe.known...)
			return kindKnown, nil
		}
		_, err := s.read(recipe.start, recipe.last, 0)
		return kindRecords, err
	}
	return 0, ErrChunkExpired
}
