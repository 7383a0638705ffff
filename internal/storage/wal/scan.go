package wal

import "encoding/binary"

// A record is a head (frame) and a body, each with a checksum. The head's synced is how far the segment was synced when
// the record was written. If a record after an invalid one has synced beyond it, that is damage and no torn write.

// scannedRecord is a valid record.
type scannedRecord struct {
	frame
	offset int64
	head   []byte // the payload of an entry up to the length without data, or a whole hard state; valid during the call
}

func (r scannedRecord) end() int64 { return r.offset + recordSize(r.length) }

// scan reads the records of a segment in order.
type scan struct {
	window
	seed     uint32
	overhead int // size of an entry's payload without its data
}

func newScan(s *segment, limit int64) *scan {
	return &scan{window: window{file: s.file, limit: limit}, seed: s.seed, overhead: s.overhead()}
}

// at reads the record at offset. If it is not valid, reason says why. err is a failed read.
func (s *scan) at(offset int64) (r scannedRecord, reason string, err error) {
	if s.limit-offset < recordHead {
		return r, "there is no room for a record", nil
	}
	b, err := s.bytes(offset, recordHead)
	if err != nil {
		return r, "", err
	}
	r.offset = offset
	if r.frame, reason = decodeFrame(b, s.seed, offset, s.limit); reason != "" {
		return r, reason, nil
	}
	sum, err := s.sum(offset+recordHead, recordSize(r.length)-recordHead)
	if err != nil {
		return r, "", err
	}
	if sum != r.body {
		return r, "the checksum of a record's body does not match", nil
	}
	var least, most int
	switch r.kind {
	case kindEntry:
		least, most = s.overhead, maxPayload
	case kindState:
		least, most = stateBytes, stateBytes
	case kindMark:
	default:
		return r, "a record has an unknown kind", nil
	}
	if r.length < least || r.length > most {
		return r, "a record has a length that its kind cannot have", nil
	}
	r.head, err = s.bytes(offset+recordHead, least)
	return r, "", err
}

// all calls visit for each record, beginning with the first. It returns the end of the valid
// records and why they end there.
func (s *scan) all(visit func(scannedRecord) error) (end int64, reason string, err error) {
	for end = headerSize; ; {
		r, reason, err := s.at(end)
		if reason != "" || err != nil {
			return end, reason, err
		}
		if err := visit(r); err != nil {
			return end, "", err
		}
		end = r.end()
	}
}

// trailingData describes the data after the end of the valid records.
type trailingData struct {
	sealed     bool  // it begins with the segment's seal, and was not searched
	zero       bool  // only zeros
	currentUse bool  // written during this use of the file: a damaged record at the end, or valid records after it
	synced     int64 // highest synced offset in valid records of the rest
	gaveUp     bool  // there were more candidates than a correct file can have, so the search was given up
}

// searchFactor limits the work of a search: at most this many times the searched length is checksummed.
const searchFactor = 16

// searchTrailing tries every aligned offset from offset on, past the end of the log, for valid records, and calls
// visit, if not nil, for each. The result tells a torn write from damage: it is damage if a record there says that the
// segment was synced beyond offset.
func (s *scan) searchTrailing(offset int64, visit func(scannedRecord) error) (trailingData, error) {
	out := trailingData{zero: true}
	budget := searchFactor * (s.limit - offset)
	next := offset // records within a valid record are ignored below this offset
	for at := offset; at < s.limit; at += recordAlign {
		b, err := s.bytes(at, int(min(recordHead, s.limit-at)))
		if err != nil {
			return out, err
		}
		if len(b) == recordHead && b[0] == 0 && binary.LittleEndian.Uint64(b[8:]) == 0 {
			if blank := s.leadingZeros(at); blank > recordHead {
				at += (blank - recordHead) &^ (recordAlign - 1) // a head of zeros is not valid
				continue
			}
		}
		if out.zero {
			for _, c := range b[:min(recordAlign, len(b))] {
				out.zero = out.zero && c == 0
			}
		}
		if len(b) < recordHead {
			continue
		}
		f, reason := decodeFrame(b, s.seed, at, s.limit)
		if reason != "" {
			continue
		}
		out.synced = max(out.synced, f.synced) // an intact head counts even if the body is torn
		if at == offset {
			out.currentUse = true // the head is intact and the body is not
		}
		if budget -= recordSize(f.length); budget < 0 {
			out.gaveUp = true
			return out, nil
		}
		r, reason, err := s.at(at)
		if err != nil {
			return out, err
		}
		if reason != "" {
			continue
		}
		out.currentUse = true
		out.synced = max(out.synced, r.synced)
		if visit != nil && at >= next {
			if err := visit(r); err != nil {
				return out, err
			}
			next = r.end()
		}
	}
	return out, nil
}
