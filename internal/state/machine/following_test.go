package machine

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The record about following another store must not change: the golden file decodes to the value,
// which is encoded to the same bytes.
func TestFollowingGolden(t *testing.T) {
	want := Following{State: TookOver, Epoch: 300, Source: 1 << 63, Random: 0xfedcba9876543210, Open: 3, Opened: 4500000000, Last: 4,
		Final: 1 << 40, Raised: 1_000_000_000, Proof: Proof{Revision: 17, Hash: 0x958754b6, Time: 1760000003000000000},
		Reason: "the source was compacted", Key: "k", Fences: []uint64{1, 1 << 63}}
	text, err := os.ReadFile("testdata/follow-v1.hex")
	if err != nil {
		t.Fatal(err)
	}
	if got := hex.EncodeToString(want.encode()); got != strings.TrimSpace(string(text)) {
		t.Errorf("the record is written as\n%s", got)
	}
	record, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decodeFollowing(record); err != nil || !reflect.DeepEqual(*got, want) {
		t.Errorf("the record is read as %+v, %v", got, err)
	}
	for i := range record {
		broken := append([]byte(nil), record...)
		broken[i] ^= 1
		if _, err := decodeFollowing(broken); !errors.Is(err, ErrFollowingRecord) {
			t.Errorf("byte %d is damaged: %v", i, err)
		}
		if _, err := decodeFollowing(record[:i]); !errors.Is(err, ErrFollowingRecord) {
			t.Errorf("%d bytes: %v", i, err)
		}
	}
}

// The record with the endpoints of the source must not change either. It counts only in the epoch that it names.
func TestEndpointsGolden(t *testing.T) {
	const endpoints = "https://10.0.0.1:2379,https://10.0.0.2:2379"
	text, err := os.ReadFile("testdata/source-v1.hex")
	if err != nil {
		t.Fatal(err)
	}
	record, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	if got := (&Following{Epoch: 300}).endpointsRecord(endpoints); !bytes.Equal(got, record) {
		t.Errorf("the record is written as\n%x", got)
	}
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for epoch, want := range map[uint64]string{300: endpoints, 301: ""} {
		following := Following{State: Follows, Epoch: epoch, Source: 7, Random: 1}
		if err := errors.Join(db.Set(followingKey, following.encode(), nil), db.Set([]byte("mlocal/source\x00"), record, nil)); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadFollowing(db); err != nil || got.Endpoints != want {
			t.Errorf("in epoch %d the record is read as %+v, %v", epoch, got, err)
		}
	}
}
