package command

import (
	"math"

	"holdfast/internal/lib/ident"
)

// ChangelogReader registers or unregisters a member as a reader of the changelog, which records for each Raft entry
// what it changed and at whose request. All members write changelog records while there is a reader.
type ChangelogReader struct {
	Member     ident.MemberID
	Purpose    ChangelogPurpose
	Unregister bool   // it no longer reads
	Lines      uint64 // how many lines its audit file has had so far
	Chain      []byte // the file's hash chain value after these lines; see package auditlog
}

// ChangelogPurpose is what a member reads the changelog for. It may read for several purposes.
type ChangelogPurpose uint8

const (
	ForAudit   ChangelogPurpose = 1 // an audit file
	ForArchive ChangelogPurpose = 2 // the archive, the continuous backup
)

// AppendChangelogReader appends r: member 1, purpose 2, gone 3, lines 4, chain 5.
func AppendChangelogReader(dst []byte, r *ChangelogReader) []byte {
	dst = appendNumber(dst, 1, int64(r.Member))
	dst = appendNumber(dst, 2, int64(r.Purpose))
	dst = appendBool(dst, 3, r.Unregister)
	dst = appendNumber(dst, 4, int64(r.Lines))
	return appendBytes(dst, 5, r.Chain)
}

// DecodeChangelogReader reads what AppendChangelogReader writes. Chain aliases b.
// known is false if b holds a field or value that this build does not know.
func DecodeChangelogReader(b []byte) (r ChangelogReader, known bool, err error) {
	var d decoder
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireVarint:
			r.Member = ident.MemberID(d.number)
		case 2<<3 | wireVarint:
			r.Purpose = ChangelogPurpose(d.number)
			d.require(d.number <= math.MaxUint8)
		case 3<<3 | wireVarint:
			r.Unregister = d.number != 0
		case 4<<3 | wireVarint:
			r.Lines = d.number
		case 5<<3 | wireBytes:
			r.Chain = d.bytes
			d.require(len(r.Chain) <= MaxChainBytes)
		default:
			d.lossy = true
		}
	}
	return decoded(&d, r)
}

// MaxChainBytes is the maximum length of Chain.
const MaxChainBytes = 64
