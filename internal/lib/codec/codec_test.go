package codec

import (
	"bytes"
	"encoding/hex"
	"testing"
)

// The checksum is CRC-32C, whose check value for these digits is in RFC 3720, and it is stored big endian.
func TestSeal(t *testing.T) {
	if got := hex.EncodeToString(SealFrom([]byte("x123456789"), 1)[10:]); got != "e3069283" {
		t.Errorf("the checksum is %s", got)
	}
	if got := Checksum([]byte("1234"), nil, []byte("56789")); got != 0xe3069283 {
		t.Errorf("the checksum of parts is %x", got)
	}
}

// A record reads back as it was written. No cut, changed or longer one does, and none makes the Reader panic.
func TestRecord(t *testing.T) {
	body := AppendSpan(AppendUint64s([]byte{2}, 7, 1<<63), "name")
	record := Seal(bytes.Clone(body))
	reads := func(b []byte, version byte) bool {
		r := Open(b, version)
		_, _, _ = r.Uint64(), r.Uint64(), r.Span()
		return r.Done()
	}
	if r := Open(record, 2); r.Uint64() != 7 || r.Uint32() != 1<<31 || r.Uint16() != 0 || len(r.Bytes(2)) != 2 || string(r.Span()) != "name" || !r.Done() {
		t.Errorf("%x reads differently", record)
	}
	if reads(record, 1) || reads(record, 3) || !Open(record, 1).Newer || Open(record, 3).Newer {
		t.Error("the version is not checked")
	}
	if reads(Seal(append(bytes.Clone(body), 0)), 2) {
		t.Error("a longer record is accepted")
	}
	for i := range record {
		changed := bytes.Clone(record)
		changed[i] ^= 0x10
		if reads(changed, 2) || reads(record[:i], 2) || i < len(body) && reads(Seal(bytes.Clone(body[:i])), 2) {
			t.Errorf("damage at byte %d is accepted", i)
		}
	}
}
