package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"hash/crc32"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/radix"
)

// The hash lets a store be compared with an etcd. An unordered revision was written before the cluster stored the order
// of changes within a revision. A bump is an empty record with which an etcd restore has raised the revision.

// Hashed says what an EtcdHash covers.
type Hashed struct {
	Hash      uint32
	Revision  ident.Revision // the revision that was hashed
	Compacted ident.Revision // the compacted revision that was assumed, or NeverCompacted
	// Unordered is set if the hash covers several versions of one revision whose order is unknown, because they were
	// written before the cluster kept the order. The hash then differs from etcd's.
	Unordered bool
}

// EtcdHash returns the hash that etcd's HashKV returns for the same content: the same keys, values, revisions, versions
// and leases. rev is the revision to hash, 0 for the latest. A compacted revision above that of the store gives the
// hash after such a compaction; 0 means that of the store. The errors are those of HashKV.
//
// etcd's hash is a CRC-32C over "key" and then, in the order of revision and number of the change
// (sub), over the key and the value of each record of its file:
//
//	revision (8) | '_' | sub (8) | 't' for a delete  ->  KeyValue in protobuf encoding, fields by number
//
// The records are the changes above the compacted revision, and the versions at or below it that
// are live at rev. The versions of this store come in the order of keys. So each is hashed by
// itself, and the checksums are sorted and put together afterwards.
func (s *Store) EtcdHash(ctx context.Context, rev, compacted ident.Revision) (Hashed, error) {
	// Each hash may need much memory, so they run one after another.
	if err := occupy(ctx, s.hashing); err != nil {
		return Hashed{}, err
	}
	defer func() { <-s.hashing }()
	v, err := s.View()
	if err != nil {
		return Hashed{}, err
	}
	defer v.Close()
	if rev >= 0 {
		if rev, err = resolveRevision(rev, v.revision, v.compacted); err != nil {
			return Hashed{}, err
		}
	}
	compacted = cmp.Or(compacted, v.compacted)
	if compacted < v.compacted {
		return Hashed{}, ErrCompacted
	}
	if compacted > max(rev, v.compacted) {
		return Hashed{}, ErrFutureRevision
	}
	h := etcdHash{ctx: ctx, view: v, rev: rev, compacted: compacted, maxRecords: s.options.HashRecords}
	if h.order, err = readUnordered(v.snapshot); err != nil {
		return Hashed{}, err
	}
	if h.bumps, err = readBumps(v.snapshot); err != nil {
		return Hashed{}, err
	}
	hash, err := h.run()
	return Hashed{Hash: hash, Revision: rev, Compacted: compacted, Unordered: h.unordered}, err
}

// AnswerHashKV returns what clients get from the RPC HashKV. That is etcd's hash, which covers sub revisions, once the
// cluster has been upgraded to store them, and Holdfast's own hash before. All members switch at the same entry of the
// log.
func (s *Store) AnswerHashKV(ctx context.Context, rev ident.Revision) (Hashed, error) {
	if err := s.db.EnterForKeys(); err != nil {
		return Hashed{}, err
	}
	defer s.db.Leave()
	unordered, err := readUnordered(s.db)
	if err != nil {
		return Hashed{}, err
	}
	if !unordered.open() {
		return s.EtcdHash(ctx, rev, 0)
	}
	hash, compacted, hashed, err := s.HashKV(ctx, rev)
	return Hashed{Hash: hash, Revision: hashed, Compacted: compacted}, err
}

// etcdHash is one run of EtcdHash. It reads the store once for each part of the revisions, and a
// part has at most about maxRecords records.
type etcdHash struct {
	ctx            context.Context
	view           *View
	rev, compacted ident.Revision
	order          unorderedRevisions
	bumps          []revisionBump
	maxRecords     int

	from, to  ident.Revision // the revisions of this part; to is excluded
	records   []hashedRecord
	collected uint32 // records of unordered revisions in this part
	unordered bool
}

// hashedRecord is one record of etcd's file. A record of an unordered revision has no sub yet, and
// gets it by its place among the keys.
type hashedRecord struct {
	revision ident.Revision
	sub      uint32
	length   uint32 // of the value
	sum      uint32 // of the value
	deleted  bool
}

// run returns the CRC-32C that etcd computes over its bucket "key", in revision order. Versions are stored in key
// order, so it collects, sorts and hashes one span of revisions [h.from, h.to) after another, to bound memory.
func (h *etcdHash) run() (uint32, error) {
	hash := codec.Checksum([]byte("key"))
	h.records = make([]hashedRecord, 0, min(h.maxRecords, max(0, int(h.view.store.Counts().Versions))))
	for h.to = 0; h.to <= h.rev; {
		h.from, h.to, h.records, h.collected = h.to, h.rev+1, h.records[:0], 0
		if err := h.collect(); err != nil {
			return 0, err
		}
		hash = h.add(hash)
	}
	return hash, nil
}

// collect gathers the records that etcd's file would have for the revisions [h.from, h.to): each change above the
// compacted revision, the live versions at or below it, and the empty records of --bump-revision. It lowers h.to if
// there are too many. It leaves them sorted.
func (h *etcdHash) collect() error {
	order, err := newOrderWalk(h.view.snapshot)
	if err != nil {
		return err
	}
	defer order.close()
	for _, m := range h.bumps {
		if m.revision > h.compacted || m == lastBump(h.bumps, h.rev) {
			h.appendRecord(hashedRecord{revision: m.revision, sub: m.sub})
		}
	}
	var last []byte
	err = walkValues(h.ctx, h.view.snapshot, h.rev, h.view.compacted, func(prefix []byte, mod ident.Revision, value []byte) error {
		key, deleted := UserKey(prefix), len(value) == tombstoneLen
		live := !bytes.Equal(key, last) // the newest version up to the revision
		last = append(last[:0], key...)
		switch {
		case mod < h.from || mod >= h.to || mod <= h.compacted && (!live || deleted):
			return nil
		case deleted:
			h.appendChange(historyPos{mod, binary.BigEndian.Uint32(value)}, key, Row{})
			return nil
		}
		row, sub, err := order.decode(key, mod, value)
		h.appendChange(historyPos{mod, sub}, key, row)
		return err
	})
	if err != nil {
		return err
	}
	h.sort()
	first, final := h.gaps()
	if first == 0 {
		return nil
	}
	defer h.sort()
	// A key that changed several times in a revision has one version, but etcd has a record for each change.
	return walkChanges(h.ctx, h.view.snapshot, first, final, func(c change) error {
		if !c.superseded || h.order.has(c.at.revision) {
			return nil
		}
		row, err := c.supersededRow()
		h.appendChange(c.at, c.key, row)
		return err
	})
}

// gaps returns the first and the last revision above the compacted one in whose sorted records a sub is missing, or 0.
// Only these can have a superseded change, because the change that supersedes it has a higher sub. So most hashes need
// not read the history.
func (h *etcdHash) gaps() (first, last ident.Revision) {
	var previous hashedRecord
	for _, r := range h.records {
		expected := uint32(0)
		if r.revision == previous.revision {
			expected = previous.sub + 1
		}
		if r.sub != expected && r.revision > h.compacted && !h.order.has(r.revision) {
			first, last = cmp.Or(first, r.revision), r.revision
		}
		previous = r
	}
	return first, last
}

// appendChange adds the length and the checksum of the KeyValue that etcd would store for a change at this revision and
// sub revision. The zero Row stands for a delete.
func (h *etcdHash) appendChange(at historyPos, key []byte, row Row) {
	r := hashedRecord{revision: at.revision, sub: at.sub, deleted: !row.Exists()}
	parts := row.etcdParts()
	if r.deleted { // etcd keeps a KeyValue with only the key
		parts = [3][]byte{codec.AppendSpan([]byte{tagKey}, key)}
	}
	for _, part := range parts {
		r.sum = crc32.Update(r.sum, codec.Castagnoli, part)
		r.length += uint32(len(part))
	}
	h.appendRecord(r)
}

// appendRecord collects r if its revision is in [h.from, h.to). When h.maxRecords are reached, it drops the later half,
// cut between two revisions, and lowers h.to, so that the next pass takes them.
func (h *etcdHash) appendRecord(r hashedRecord) {
	if r.revision < h.from || r.revision >= h.to {
		return
	}
	if h.order.has(r.revision) {
		h.collected++
		r.sub = h.collected // not stored for this revision; add numbers its records in key order
	}
	h.records = append(h.records, r)
	if len(h.records) < h.maxRecords {
		return
	}
	h.sort()
	cut := len(h.records) / 2
	for cut > 0 && h.records[cut-1].revision == h.records[cut].revision {
		cut--
	}
	if cut == 0 { // one revision with very many changes
		h.maxRecords *= 2
		return
	}
	h.to, h.records = h.records[cut].revision, h.records[:cut]
}

// sort orders the records by revision and sub, as in etcd's file. It keeps the order of keys among the records of an
// unordered revision.
func (h *etcdHash) sort() {
	radix.Sort(h.records,
		func(r *hashedRecord) uint64 { return uint64(r.revision) },
		func(r *hashedRecord) uint64 { return uint64(r.sub) })
}

// add extends hash by the sorted records: for each, etcd's key (revision | '_' | sub revision | 't' for a delete) and
// the checksum of its value. In revisions written before sub revisions were stored, it numbers the records in key
// order.
func (h *etcdHash) add(hash uint32) uint32 {
	var key [8 + 1 + 8 + 1]byte
	var combine crcCombiner
	key[8], key[17] = '_', 't'
	ordinal := uint32(0)
	for i, r := range h.records {
		if h.order.has(r.revision) {
			if i > 0 && h.records[i-1].revision == r.revision {
				ordinal++
				h.unordered = true
			} else {
				ordinal = 0
			}
			r.sub = ordinal
		}
		binary.BigEndian.PutUint64(key[:], uint64(r.revision))
		binary.BigEndian.PutUint64(key[9:], uint64(r.sub))
		length := 17
		if r.deleted {
			length++
		}
		hash = crc32.Update(hash, codec.Castagnoli, key[:length])
		hash = combine.append(hash, r.sum, r.length)
	}
	return hash
}

// etcdParts returns the parts of r that make up its KeyValue as etcd encodes it: with the value before the lease.
func (r Row) etcdParts() [3][]byte {
	return [3][]byte{r.Encoded[:r.plainLen], r.Encoded[r.headLen:], r.Encoded[r.plainLen:r.headLen]}
}

// AppendEtcd appends the KeyValue of r as etcd encodes it.
func (r Row) AppendEtcd(dst []byte) []byte {
	for _, part := range r.etcdParts() {
		dst = append(dst, part...)
	}
	return dst
}
