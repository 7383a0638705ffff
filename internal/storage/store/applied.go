package store

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// Applied is the applied index and the counters that every batch rewrites. It is written in the same
// batch as the effects of the entry that it names (machine.I2). So whatever a crash leaves of the
// store, the record describes it correctly.
type Applied struct {
	Position       ident.Position // the last entry whose effects are completely in the store
	Revision       ident.Revision // revision of the last command that changed keys; 1 in a new store
	Compacted      ident.Revision // reads below it are refused; -1 if the store was never compacted
	Digest         uint64         // running digest over the effects of all entries so far
	Elapsed        uint64         // cluster time, in nanoseconds
	MachineVersion uint32         // version of the state machine that applied the entry
	LiveKeys       int64          // number of keys whose latest version is not a tombstone
	LiveBytes      int64          // size of the latest versions of those keys
	Versions       int64          // number of versions, tombstones included
}

// appliedVersion is the first byte of the record. Records with any other version are refused.
const appliedVersion = 1

// AppliedLen is the length of an encoded applied record, in bytes.
const AppliedLen = 1 + 6*8 + 4 + 3*8 + 4

// EncodeApplied returns the record of a: a version byte, the fields in big endian, and a CRC-32C.
func EncodeApplied(a Applied) []byte { return AppendApplied(make([]byte, 0, AppliedLen), a) }

// AppendApplied appends the encoding of a to dst.
func AppendApplied(dst []byte, a Applied) []byte {
	start := len(dst)
	dst = codec.AppendUint64s(append(dst, appliedVersion), uint64(a.Position.Index), uint64(a.Position.Term))
	dst = codec.AppendUint64s(dst, uint64(a.Revision), uint64(a.Compacted), a.Digest, a.Elapsed)
	dst = binary.BigEndian.AppendUint32(dst, a.MachineVersion)
	dst = codec.AppendUint64s(dst, uint64(a.LiveKeys), uint64(a.LiveBytes), uint64(a.Versions))
	return codec.SealFrom(dst, start)
}

// DecodeApplied decodes an applied record. The error is ErrNewer for a version that this build does
// not know, and a *Corruption for anything else that is not a record.
func DecodeApplied(b []byte) (Applied, error) {
	if len(b) > 0 && b[0] > appliedVersion {
		return Applied{}, fmt.Errorf("%w: its applied record has version %d, this build reads %d", ErrNewer, b[0], appliedVersion)
	}
	if len(b) != AppliedLen || b[0] != appliedVersion {
		return Applied{}, corrupted("the applied record has %d bytes instead of %d, or no version", len(b), AppliedLen)
	}
	r := codec.Open(b, appliedVersion)
	if r.Failed {
		return Applied{}, corrupted("the checksum of the applied record does not match")
	}
	return Applied{
		Position:       ident.Position{Index: ident.Index(r.Uint64()), Term: ident.Term(r.Uint64())},
		Revision:       ident.Revision(r.Uint64()),
		Compacted:      ident.Revision(r.Uint64()),
		Digest:         r.Uint64(),
		Elapsed:        r.Uint64(),
		MachineVersion: r.Uint32(),
		LiveKeys:       int64(r.Uint64()),
		LiveBytes:      int64(r.Uint64()),
		Versions:       int64(r.Uint64()),
	}, nil
}

// Applied returns the latest applied record, flushed or not.
func (db *DB) Applied() (Applied, error) { return ReadApplied(db) }

// ReadApplied returns the applied record of a snapshot, a batch or the store itself. Data and
// record then belong to the same moment.
func ReadApplied(r Reader) (Applied, error) {
	value, closer, err := r.Get(appliedKey)
	if err != nil {
		return Applied{}, WrapRead("read the applied record", err)
	}
	defer closer.Close()
	return DecodeApplied(value)
}

// Durable returns the position that would survive a power cut now. It reads the applied record from the flushed tables
// alone and infers nothing. The log may be truncated only below this position (I3 in ARCHITECTURE.md).
func (db *DB) Durable() (ident.Position, error) {
	it, err := db.NewIter(&pebble.IterOptions{OnlyReadGuaranteedDurable: true})
	if err != nil {
		return ident.Position{}, WrapRead("read the durable applied record", err)
	}
	defer it.Close()
	if !it.SeekGE(appliedKey) || Compare(it.Key(), appliedKey) != 0 {
		return ident.Position{}, cmp.Or(WrapRead("read the durable applied record", it.Error()), corrupted("no flushed table holds an applied record"))
	}
	value, err := it.ValueAndErr()
	if err != nil {
		return ident.Position{}, WrapRead("read the durable applied record", err)
	}
	a, err := DecodeApplied(value)
	return a.Position, err
}
