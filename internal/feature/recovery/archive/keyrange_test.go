package archive

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/ident"
)

// versions reads every version of some keys out of the pieces of the timeline.
func (p *past) versions(keys KeyRange) map[string]string {
	ctx := context.Background()
	files, err := p.timeline.Files(ctx)
	check(p.t, err)
	found := map[string]string{}
	end := ident.Revision(0)
	for _, piece := range RevisionSources(files) {
		if piece.After != end {
			p.t.Fatalf("a piece begins after %d, the one before has ended at %d", piece.After, end)
		}
		end = piece.Until
		r, err := p.timeline.OpenKeyRange(ctx, &piece.File, keys)
		check(p.t, err)
		for r.Next() {
			if row := r.Row(); ident.Revision(row.At) > piece.After && ident.Revision(row.At) <= piece.Until {
				found[fmt.Sprintf("%s@%d", row.Key, row.At)] = fmt.Sprint(string(row.Record), row.Deleted)
			}
		}
		check(p.t, r.Err())
	}
	if end != p.point.Revision {
		p.t.Fatalf("the pieces end at %d, the line at %d", end, p.point.Revision)
	}
	return found
}

// checkVersions compares all versions that the timeline has with those that the cluster had.
func (p *past) checkVersions() {
	want := map[string]string{}
	for rev := ident.Revision(2); rev <= p.point.Revision; rev++ {
		eachDifference(p.keys[rev-1], p.keys[rev], func(key, record string, there bool) {
			want[fmt.Sprintf("%s@%d", key, rev)] = fmt.Sprint(record, !there)
		})
	}
	if got := p.versions(KeyRange{First: []byte("v"), End: []byte("w")}); !maps.Equal(got, want) {
		p.t.Fatalf("the versions are\n%v\nnot\n%v", got, want)
	}
	got := map[string]string{}
	for i := range 13 {
		maps.Copy(got, p.versions(KeyRange{First: fmt.Appendf(nil, "v%d\x00", i), Single: true}))
	}
	if !maps.Equal(got, want) {
		p.t.Fatalf("key by key the versions are\n%v\nnot\n%v", got, want)
	}
}

// counting counts what is read.
type counting struct {
	objstore.Store
	requests, bytes int
}

func (c *counting) Read(ctx context.Context, name string, offset int64, length int) ([]byte, error) {
	b, err := c.Store.Read(ctx, name, offset, length)
	c.requests, c.bytes = c.requests+1, c.bytes+len(b)
	return b, err
}

// The rows of some keys are found in a file with many blocks, also where the versions of one key fill several of them. For a key
// that is not there hardly anything is read, also in an encrypted timeline.
func TestSection(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	random := rand.New(rand.NewPCG(5, 6))
	var rows []Row
	for i := range 2000 {
		versions := 1
		if i%400 == 7 {
			versions = 300
		}
		for v := range versions {
			value := make([]byte, 500)
			for j := range value {
				value[j] = byte(random.Uint32())
			}
			rows = append(rows, Row{Key: fmt.Appendf(nil, "vkey/%05d\x00", 2*i), At: uint64(5000 - v), Record: value, UnixTime: int64(v)})
		}
	}
	ctx := context.Background()
	for _, level := range []Level{Segment, MergedSegment, BaseBackup, HourlySegment} {
		count := &counting{Store: objstore.Directory(vfs.NewMem(), "bucket")}
		p := &past{t: t, timeline: Timeline{ObjectStore: count, Folder: TimelineFolder(1)}}
		check(t, count.Put(ctx, p.timeline.Folder+"/about", nil))
		mostBytes := footerReadBytes * 3 / 2
		if level == HourlySegment {
			p.timeline, mostBytes = *encryptedLine(t, count, 1, ringOf(t)), mostBytes+storedChunkBytes
		}
		f := File{Level: level, End: Position{5000, 9}}
		if level != BaseBackup {
			f.Start = Position{1, 1}
		}
		f = p.write(f, []RestorePoint{{Time: start, Position: f.End, FirstRestorable: f.Start.Revision + 1}}, rows)
		look := func(keys KeyRange) {
			t.Helper()
			r, err := p.timeline.OpenKeyRange(ctx, &f, keys)
			check(t, err)
			for i := range rows {
				if !keys.contains(rows[i].Key) {
					continue
				}
				if !r.Next() || !bytes.Equal(r.Row().Record, rows[i].Record) || r.Row().At != rows[i].At || r.Row().UnixTime != rows[i].UnixTime {
					t.Fatalf("%v: %q at %d is missing or wrong: %v", keys, rows[i].Key, rows[i].At, r.Err())
				}
			}
			if r.Next() || r.Err() != nil {
				t.Fatalf("%v: %q is too much, %v", keys, r.Row().Key, r.Err())
			}
		}
		for range 100 {
			i := random.IntN(2010)
			look(KeyRange{First: fmt.Appendf(nil, "vkey/%05d\x00", 2*i), Single: true})
			look(KeyRange{First: fmt.Appendf(nil, "vkey/%05d", i), End: fmt.Appendf(nil, "vkey/%05d", i+random.IntN(200))})
		}
		look(KeyRange{First: fmt.Appendf(nil, "vkey/%05d\x00", 2*407), Single: true})
		look(KeyRange{First: []byte("v"), End: []byte("w")})
		look(KeyRange{First: []byte("w"), End: []byte("x")})
		if level == BaseBackup {
			continue
		}
		count.requests, count.bytes = 0, 0
		const missing = 500
		for i := range missing {
			look(KeyRange{First: fmt.Appendf(nil, "vkey/%05d\x00", 2*i+1), Single: true})
		}
		if count.requests > missing*12/10 || count.bytes > missing*mostBytes {
			t.Errorf("looking for %d keys that are not there took %d requests and %d bytes", missing, count.requests, count.bytes)
		}
	}
}
