package wal

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// strictDisk is a disk that keeps no more than it must. After a power cut, each unsynced sector and
// name may have survived or not. After a failed sync, the kernel considers the pages clean although
// they may not be on the disk, and the next sync does not write them. The underlying file system
// has only the directories, which always survive.
type strictDisk struct {
	*vfs.MemFS
	rng      *rand.Rand
	names    map[string]*strictData
	synced   map[string]*strictData // names on the disk
	changes  []nameChange           // since the last sync of the directory
	ordered  bool                   // changes reach the disk in order, as with a journal
	left     int                    // number of operations until the power fails; negative: never
	failures int                    // one of so many writes and syncs fails; 0: none
}

// nameChange is a created file (from is empty), a removed one (to is empty) or a renamed one.
type nameChange struct {
	from, to string
	data     *strictData
}

// strictData is the data of a file.
type strictData struct {
	cache, disk []byte
	dirty       map[int64][][]byte // contents of each sector since it was last clean
}

// page is the unit in which the kernel writes.
const page = 4096

var errPower = errors.New("the power is gone")

func newStrictDisk(rng *rand.Rand) *strictDisk {
	return &strictDisk{MemFS: vfs.NewMem(), rng: rng, names: map[string]*strictData{}, left: -1}
}

// injectFaults makes the power fail soon, or some of the writes and syncs, or neither.
func (d *strictDisk) injectFaults() {
	d.clearFaults()
	switch d.rng.IntN(3) {
	case 0:
		d.left = 1 + d.rng.IntN(12)
	case 1:
		d.failures = 1 + d.rng.IntN(3)
	}
}

func (d *strictDisk) clearFaults() { d.left, d.failures = -1, 0 }

func (d *strictDisk) power() error {
	if d.left > 0 {
		d.left--
	}
	if d.left == 0 {
		return errPower
	}
	return nil
}

func (d *strictDisk) fails() bool { return d.failures > 0 && d.rng.IntN(d.failures) == 0 }

func (d *strictDisk) List(string) (names []string, err error) {
	for name := range d.names {
		names = append(names, path.Base(name))
	}
	slices.Sort(names) // so that a seed always gives the same result
	return names, nil
}

func (d *strictDisk) Stat(name string) (vfs.FileInfo, error) {
	if data := d.names[name]; data != nil {
		return strictInfo{size: int64(len(data.cache))}, nil
	}
	return d.MemFS.Stat(name)
}

func (d *strictDisk) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	if d.names[name] == nil {
		return nil, os.ErrNotExist
	}
	return &strictFile{disk: d, data: d.names[name]}, nil
}

func (d *strictDisk) OpenReadWrite(name string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	if d.names[name] == nil {
		if err := d.change(nameChange{to: name, data: &strictData{dirty: map[int64][][]byte{}}}); err != nil {
			return nil, err
		}
	}
	return d.Open(name)
}

func (d *strictDisk) OpenDir(string) (vfs.File, error) { return &strictFile{disk: d}, nil }

func (d *strictDisk) Remove(name string) error {
	if d.names[name] == nil {
		return os.ErrNotExist
	}
	return d.change(nameChange{from: name})
}

func (d *strictDisk) Rename(from, to string) error {
	return d.change(nameChange{from, to, d.names[from]})
}

func (d *strictDisk) change(c nameChange) error {
	if err := d.power(); err != nil {
		return err
	}
	c.apply(d.names)
	d.changes = append(d.changes, c)
	return nil
}

func (c nameChange) apply(names map[string]*strictData) {
	delete(names, c.from)
	if c.to != "" {
		names[c.to] = c.data
	}
}

// cut returns the disk after a power cut.
func (d *strictDisk) cut() *strictDisk {
	out := newStrictDisk(d.rng)
	out.MemFS, out.ordered = d.MemFS, d.ordered
	names := maps.Clone(d.synced)
	kept := d.rng.IntN(len(d.changes) + 1)
	for i, c := range d.changes {
		if d.ordered && i < kept || !d.ordered && d.rng.IntN(2) == 0 {
			c.apply(names)
		}
	}
	written := d.rng.IntN(3) // of the dirty sectors: none, all, or each with any of its contents
	for _, name := range slices.Sorted(maps.Keys(names)) {
		data := &strictData{disk: slices.Clone(names[name].disk), dirty: map[int64][][]byte{}}
		for _, n := range slices.Sorted(maps.Keys(names[name].dirty)) {
			held := names[name].dirty[n]
			if written == 2 {
				held = held[:d.rng.IntN(len(held)+1)]
			}
			if written > 0 && len(held) > 0 {
				data.write(n, held[len(held)-1])
			}
		}
		data.cache = slices.Clone(data.disk)
		out.names[name] = data
	}
	out.synced = maps.Clone(out.names)
	return out
}

// write writes a sector to the disk.
func (s *strictData) write(n int64, b []byte) { s.disk = put(s.disk, b, n*sector) }

// put copies b into file at off, and extends file if necessary.
func put(file, b []byte, off int64) []byte {
	if more := off + int64(len(b)) - int64(len(file)); more > 0 {
		file = append(file, make([]byte, more)...)
	}
	copy(file[off:], b)
	return file
}

type strictFile struct {
	vfs.File // nil, because the log needs only the methods below
	disk     *strictDisk
	data     *strictData // nil for a directory
}

type strictInfo struct {
	vfs.FileInfo // nil, as above
	size         int64
}

func (i strictInfo) Size() int64 { return i.size }

func (f *strictFile) Close() error { return nil }

func (f *strictFile) Stat() (vfs.FileInfo, error) {
	return strictInfo{size: int64(len(f.data.cache))}, nil
}

func (f *strictFile) ReadAt(b []byte, off int64) (int, error) {
	n := copy(b, f.data.cache[min(off, int64(len(f.data.cache))):])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt makes whole pages dirty. They include data of these pages that a failed sync has lost. A
// failed write writes a part of b.
func (f *strictFile) WriteAt(b []byte, off int64) (int, error) {
	err := f.disk.power()
	if err != nil {
		return 0, err
	}
	if f.disk.fails() {
		b, err = b[:f.disk.rng.IntN(len(b))], syscall.ENOSPC
	}
	if len(b) == 0 {
		return 0, err
	}
	s, end := f.data, off+int64(len(b))
	s.cache = put(s.cache, b, off)
	size := int64(len(s.cache))
	for at := off / page * page; at < min((end+page-1)/page*page, size); at += sector {
		s.dirty[at/sector] = append(s.dirty[at/sector], slices.Clone(s.cache[at:min(at+sector, size)]))
	}
	return len(b), err
}

func (f *strictFile) Sync() error { return f.SyncData() }

func (f *strictFile) SyncData() error {
	if err := f.disk.power(); err != nil {
		return err
	}
	fails := f.disk.fails()
	if f.data == nil && !fails {
		f.disk.synced, f.disk.changes = maps.Clone(f.disk.names), nil
	}
	if f.data != nil {
		for _, n := range slices.Sorted(maps.Keys(f.data.dirty)) {
			if held := f.data.dirty[n]; !fails || f.disk.rng.IntN(2) == 0 {
				f.data.write(n, held[len(held)-1])
			}
		}
		clear(f.data.dirty)
	}
	if fails {
		return syscall.EIO
	}
	return nil
}

// TestStrictDisk checks W1 to W3 on a strictDisk. Through failed writes and syncs, kills and power
// cuts, even during Open, no synced data is lost, and the log can be opened.
func TestStrictDisk(t *testing.T) {
	seeds := uint64(80)
	if testing.Short() {
		seeds = 20
	}
	for seed := range seedCount(t, seeds) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 11))
			disk := newStrictDisk(rng)
			disk.ordered = seed%2 == 0
			create(t, disk, smallLog)
			a := newAuthor(seed)
			for range 50 { // restarts
				disk = a.opensOn(t, disk)
				if rng.IntN(3) == 0 { // the recovered log is durable
					disk = disk.cut()
					continue
				}
				disk.injectFaults()
				var err error
				for n := rng.IntN(8); n > 0 && err == nil; n-- {
					err = a.step()
				}
				if err == nil && rng.IntN(2) == 0 {
					if err = a.log.Close(); err == nil {
						a.durable()
					}
				}
				if errors.Is(err, errPower) || rng.IntN(2) == 0 {
					disk = disk.cut()
				} // otherwise the process was killed, and the page cache keeps the written data
			}
		})
	}
}

// opensOn opens the log, with as many attempts as it takes, and checks it. It returns the resulting
// disk.
func (a *author) opensOn(t *testing.T, disk *strictDisk) *strictDisk {
	t.Helper()
	rng := disk.rng
	for tries := 0; ; tries++ {
		disk.clearFaults()
		if tries < 4 {
			disk.injectFaults()
		}
		o := Options{SegmentBytes: []int64{5200, 8192}[rng.IntN(2)], CacheBytes: 1 + rng.Int64N(9000), Cipher: smallLog.Cipher}
		var err error
		if a.log, err = Open(disk, testDir, testID, Witness{a.applied, a.adopted}, o); err == nil {
			break
		}
		if !errors.Is(err, errPower) && !errors.Is(err, syscall.EIO) && !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		if errors.Is(err, errPower) || rng.IntN(2) == 0 {
			disk = disk.cut()
		}
	}
	disk.clearFaults()
	a.now, a.adopted = a.check(t, a.log), false
	a.now.state = hardStateFromProto(a.log.HardState())
	a.durable()
	return disk
}

// TestMarkLostByAFailedSync checks that a log continues after a mark only if the mark is on the
// disk. The sync of an idle log fails, and the kernel considers the page of the mark clean. The
// next process writes after the mark and syncs, and then the power fails.
func TestMarkLostByAFailedSync(t *testing.T) {
	for name, c := range map[string]struct {
		segment int64
		first   int // size of the first entry
	}{
		"the mark fills the segment, and the next entry begins another": {8192, 3863},
		"the mark lies across two pages, and the next entry behind it":  {64 << 10, 3991},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(20) {
				o := Options{SegmentBytes: c.segment}
				disk := newStrictDisk(rand.New(rand.NewPCG(seed, 13)))
				create(t, disk, o)
				l := open(t, disk, ident.Position{}, o)
				must(t, l.Append(entriesOf(1, 1, 1, c.first), hard(1, 1, 0)))
				must(t, l.Sync())
				must(t, l.Mark())
				disk.failures = 1
				if err := l.Sync(); !errors.Is(err, syscall.EIO) {
					t.Fatal(err)
				}
				disk.clearFaults()
				l = open(t, disk, ident.Position{}, o)
				must(t, l.Append(entriesOf(2, 2, 1, 500), nil))
				must(t, l.Sync())
				l, err := Open(disk.cut(), testDir, testID, Witness{}, o)
				if err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				sameEntries(t, all(t, l), append(entriesOf(1, 1, 1, c.first), entriesOf(2, 2, 1, 500)...))
			}
		})
	}
}

// TestKillBetweenRemovals checks that old segments disappear in order. One process is killed before
// it has synced the removal of a segment. The next process removes another one, and then the power
// fails.
func TestKillBetweenRemovals(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	applied := ident.Position{Index: 2, Term: 2}
	for seed := range uint64(20) {
		for kill := 1; kill < 30; kill++ {
			disk := newStrictDisk(rand.New(rand.NewPCG(seed, uint64(kill))))
			l := newLog(t, disk, smallLog)
			for i := uint64(1); l.tail.sequence < 6; i++ {
				must(t, l.Append(entriesOf(i, i, 1, 1500), hard(1, 1, 1)))
			}
			// Another leader replaces all entries but the first, and the log is truncated so that
			// only the last segment stays.
			must(t, l.Append(entriesOf(2, 3, 2, 1500), hard(2, 1, 3)))
			must(t, l.Sync())
			disk.left = kill
			if l.Truncate(applied.Index) == nil {
				break
			}
			disk.left = 1 + int(seed)%4 // a new process on the same machine, and then the power fails
			if _, err := Open(disk, testDir, testID, Witness{Applied: applied}, smallLog); err != nil && !errors.Is(err, errPower) {
				t.Fatal(err)
			}
			if _, err := Open(disk.cut(), testDir, testID, Witness{Applied: applied}, smallLog); err != nil {
				t.Fatalf("seed %d, killed at operation %d: %v", seed, kill, err)
			}
		}
	}
}
