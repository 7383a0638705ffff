package wiring

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/throttle"
)

// Tables come before blob files, and new files before old ones. A file that cannot be read is left out. The limit and
// the member's stop end the reading.
func TestPreload(t *testing.T) {
	disk := vfs.NewMem()
	for name := range strings.FieldsSeq("9.sst 10.sst 11.sst 12.blob 8.blob MANIFEST-13") {
		if err := directory.Replace(disk, "/"+name, "/tmp", bytes.NewReader(make([]byte, 100))); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		limit        int64
		stopAt, want string
	}{
		{1000, "", "/10.sst /9.sst /12.blob /8.blob"},
		{200, "", "/10.sst /9.sst"},
		{1000, "/10.sst", "/10.sst"},
	} {
		ctx, stop := context.WithCancel(t.Context())
		var read []string
		fs := errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind != errorfs.OpFileRead {
				return nil
			}
			switch op.Path {
			case "/11.sst":
				return errorfs.ErrInjected
			case c.stopAt:
				stop()
			}
			read = append(read, op.Path)
			return nil
		}))
		preload(ctx, fs, "/", c.limit, throttle.New().Work(throttle.Preloading))
		stop()
		if got := strings.Join(slices.Compact(read), " "); got != c.want {
			t.Errorf("%+v: it reads %s", c, got)
		}
	}
}
