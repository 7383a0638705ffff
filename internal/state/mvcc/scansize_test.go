package mvcc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/state/command"
)

// ScanSize counts deleted keys and large values, but neither old versions nor other ranges. It stops at its limit.
func TestScanSize(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{})
	prefix := func(name string) command.Interval { return command.NewInterval([]byte(name+"/"), []byte(name+"0")) }
	for i := range 100 {
		w.put(fmt.Sprint("live/", i), "")
		w.put(fmt.Sprint("deleted/", i), "")
		w.put("versions/key", "")
	}
	w.put("large/key", strings.Repeat("v", 50_000))
	w.do(func(wr *Writer) { wr.DeleteRange(prefix("deleted"), DeleteOptions{}) })
	enough := func(records, bytes int) bool { return records > 20 || bytes > 10_000 }
	for name, want := range map[string]bool{
		"empty": false, "versions": false, "live": true, "deleted": true, "large": true,
	} {
		records, bytes, err := w.s.ScanSize(prefix(name), enough)
		if err != nil || enough(records, bytes) != want || records >= 100 {
			t.Errorf("%s: %d records, %d bytes, %v", name, records, bytes, err)
		}
	}
}
