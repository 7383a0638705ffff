package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/ident"
)

// past is the past of a made-up cluster, with its state at every revision and every restore point.
type past struct {
	t        *testing.T
	rng      *rand.Rand
	timeline Timeline
	point    Position
	points   []RestorePoint // the first is that of the first base backup
	keys     map[ident.Revision]map[string]string
	others   map[ident.Index]map[string]string
	now      map[string]string // leases and users
	unique   int
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newPast(t *testing.T, seed uint64) *past {
	p := &past{t: t, rng: rand.New(rand.NewPCG(seed, 1)), timeline: Timeline{ObjectStore: objstore.Directory(vfs.NewMem(), "bucket"), Folder: TimelineFolder(seed)}, point: Position{1, 1},
		keys: map[ident.Revision]map[string]string{1: {}}, others: map[ident.Index]map[string]string{1: {}}, now: map[string]string{}}
	check(t, p.timeline.ObjectStore.Put(context.Background(), p.timeline.Folder+"/about", nil))
	p.moment(1)
	return p
}

var start = time.Date(2026, 12, 1, 17, 0, 0, 0, time.UTC)

func (p *past) moment(from ident.Revision) {
	p.others[p.point.Index] = maps.Clone(p.now)
	p.points = append(p.points, RestorePoint{Time: start.Add(time.Duration(len(p.points)) * time.Second), Position: p.point, Term: 2, FirstRestorable: from})
}

// live makes changes up to the next restore point.
func (p *past) live() {
	from := p.point.Revision + 1
	for range p.rng.IntN(5) {
		keys := maps.Clone(p.keys[p.point.Revision])
		key := fmt.Sprintf("v%d\x00", p.rng.IntN(12))
		if p.rng.IntN(4) == 0 {
			delete(keys, key)
		} else {
			keys[key] = fmt.Sprintf("%d=%x", p.point.Revision+1, p.rng.Uint64())
		}
		p.point.Revision++
		p.keys[p.point.Revision] = keys
	}
	for range p.rng.IntN(3) {
		key := fmt.Sprintf("%c%d\x00", "al"[p.rng.IntN(2)], p.rng.IntN(5))
		if p.rng.IntN(3) == 0 {
			delete(p.now, key)
		} else {
			p.now[key] = fmt.Sprint(p.rng.IntN(100))
		}
	}
	p.point.Index += ident.Index(1 + p.rng.IntN(4))
	p.moment(min(from, p.point.Revision))
}

// between returns the rows that differ between two restore points. Complete lists all leases and users.
func (p *past) between(after, until int, complete bool) (rows []Row) {
	add := func(key string, at uint64, record string, there bool) {
		rows = append(rows, Row{Key: []byte(key), At: at, Record: []byte(record), Deleted: !there})
	}
	for rev := p.points[after].Position.Revision + 1; rev <= p.points[until].Position.Revision; rev++ {
		eachDifference(p.keys[rev-1], p.keys[rev], func(key, record string, there bool) { add(key, uint64(rev), record, there) })
	}
	for i := after + 1; i <= until; i++ {
		at := p.points[i].Position.Index
		before := p.others[p.points[i-1].Position.Index]
		if complete && i == after+1 {
			before = nil
			add("a", uint64(at), "", false)
			add("l", uint64(at), "", false)
		}
		eachDifference(before, p.others[at], func(key, record string, there bool) { add(key, uint64(at), record, there) })
	}
	return rows
}

func eachDifference(before, after map[string]string, visit func(key, record string, there bool)) {
	for key, record := range after {
		if before[key] != record {
			visit(key, record, true)
		}
	}
	for key := range before {
		if _, there := after[key]; !there {
			visit(key, "", false)
		}
	}
}

// write puts a file into the timeline.
func (p *past) write(f File, points []RestorePoint, rows []Row) File {
	slices.SortFunc(rows, func(a, b Row) int { return a.compare(&b) })
	var b bytes.Buffer
	w := NewWriter(&b, Header{Level: f.Level, MachineVersion: 1, BackupID: 7, Start: f.Start}, points)
	for i := range rows {
		check(p.t, w.Add(&rows[i]))
	}
	_, err := w.Close()
	check(p.t, err)
	f.Times = TimeRangeOf(points)
	return p.put(f, b.Bytes())
}

func (p *past) put(f File, content []byte) File {
	p.unique++
	f.Unique, f.Size = fmt.Sprint(p.unique), int64(len(content))
	check(p.t, p.timeline.Objects().Put(context.Background(), p.timeline.join(f.Name()), content))
	return f
}

func (p *past) part(after, until int) File {
	return p.write(File{Level: Segment, Start: p.points[after].Position, End: p.points[until].Position}, p.points[after+1:until+1], p.between(after, until, p.rng.IntN(3) == 0))
}

func (p *past) base(i int) {
	point := p.points[i]
	var rows []Row
	for key, record := range p.keys[point.Position.Revision] {
		rows = append(rows, Row{Key: []byte(key), At: uint64(point.Position.Revision), Record: []byte(record)})
	}
	for key, record := range p.others[point.Position.Index] {
		rows = append(rows, Row{Key: []byte(key), At: uint64(point.Position.Index), Record: []byte(record)})
	}
	point.FirstRestorable = point.Position.Revision
	p.write(File{Level: BaseBackup, End: point.Position}, []RestorePoint{point}, rows)
}

// join merges files that follow each other.
func (p *past) join(level Level, files []File) File {
	var readers []*Reader
	for i := range files {
		r, err := p.timeline.Open(context.Background(), &files[i])
		check(p.t, err)
		readers = append(readers, r)
	}
	var b bytes.Buffer
	size, err := MergeFiles(&b, level, readers)
	check(p.t, err)
	if size != int64(b.Len()) {
		p.t.Fatalf("Join says %d bytes and has written %d", size, b.Len())
	}
	f := File{Level: level, Start: files[0].Start, End: EndOf(files), Times: TimeRangeOf(MergedPoints(readers))}
	return p.put(f, b.Bytes())
}

// state reads a state back.
func (p *past) state(want RecoveryTarget) (keys, others map[string]string, plan Plan, err error) {
	ctx := context.Background()
	if plan, err = p.timeline.Find(ctx, want); err != nil {
		return nil, nil, plan, err
	}
	keys, others = map[string]string{}, map[string]string{}
	last := ""
	check(p.t, plan.VisitState(ctx, func(r *Row) error {
		if string(r.Key) <= last {
			p.t.Fatalf("%q comes after %q", r.Key, last)
		}
		last = string(r.Key)
		if r.Key[0] == 'v' {
			keys[last] = string(r.Record)
		} else {
			others[last] = string(r.Record)
		}
		return nil
	}))
	return keys, others, plan, nil
}

// Whatever files are merged with each other, and whichever overlap, every revision and every restore point
// behind the first base backup has the state that the cluster had (C1, C2). Every second timeline is encrypted.
func TestStates(t *testing.T) {
	seeds := uint64(10)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		p := newPast(t, seed)
		if seed%2 == 1 {
			p.timeline = *encryptedLine(t, p.timeline.ObjectStore, seed, ringOf(t))
		}
		p.base(0)
		var parts []File
		for range 20 + p.rng.IntN(30) {
			n := len(p.points)
			for range 1 + p.rng.IntN(2) {
				p.live()
			}
			parts = append(parts, p.part(n-1, len(p.points)-1))
			if n > 3 && p.rng.IntN(4) == 0 { // another member has written some of it as well
				p.part(n-1-p.rng.IntN(3), n)
			}
			if p.rng.IntN(12) == 0 {
				p.base(p.rng.IntN(len(p.points)))
			}
		}
		for level := MergedSegment; level <= HourlySegment; level++ {
			var merged []File
			for i := 0; i < len(parts); {
				n := min(1+p.rng.IntN(7), len(parts)-i)
				merged = append(merged, p.join(level, parts[i:i+n]))
				if p.rng.IntN(2) == 0 {
					for _, f := range parts[i : i+n] {
						check(t, p.timeline.ObjectStore.Remove(context.Background(), p.timeline.join(f.Name())))
					}
				}
				i += n
			}
			parts = merged
		}
		for i, point := range p.points {
			keys, others, plan, err := p.state(RecoveryTarget{Time: point.Time.Add(time.Duration(p.rng.IntN(1000)) * time.Millisecond)})
			check(t, err)
			if !plan.Time.Equal(point.Time) || !maps.Equal(keys, p.keys[point.Position.Revision]) || !maps.Equal(others, p.others[point.Position.Index]) {
				t.Fatalf("seed %d, moment %d at %v: got %v and %v of %v, want %v and %v", seed, i, point.Position, keys, others, plan.Time, p.keys[point.Position.Revision], p.others[point.Position.Index])
			}
		}
		for rev, want := range p.keys {
			keys, _, plan, err := p.state(RecoveryTarget{Revision: rev})
			check(t, err)
			if plan.Target.Revision != rev || !maps.Equal(keys, want) {
				t.Fatalf("seed %d, revision %d: got %v, want %v", seed, rev, keys, want)
			}
		}
		p.checkVersions()
		_, _, plan, err := p.state(RecoveryTarget{})
		if check(t, err); plan.Target != (ResolvedTarget{Revision: p.point.Revision, Index: p.point.Index}) {
			t.Fatalf("seed %d: the last state is that at %v, but should be that at %v", seed, plan.Target, p.point)
		}
	}
}

// A lease that has ended within the second of the wanted revision is still there, and its keys with it.
func TestLeaseOfSecond(t *testing.T) {
	p := newPast(t, 1)
	p.now["l1\x00"], p.now["l2\x00"] = "a", "b"
	p.point.Index++
	p.moment(2)
	p.base(1)
	for rev := ident.Revision(2); rev <= 4; rev++ {
		p.keys[rev] = map[string]string{"v1\x00": fmt.Sprint(rev)}
	}
	delete(p.now, "l1\x00")
	p.point = Position{4, p.point.Index + 3}
	p.moment(2)
	p.part(1, 2)
	for _, want := range []struct {
		revision ident.Revision
		leases   int
	}{{3, 2}, {4, 1}} {
		_, others, _, err := p.state(RecoveryTarget{Revision: want.revision})
		if check(t, err); len(others) != want.leases {
			t.Errorf("revision %d has the leases %v, want %d", want.revision, others, want.leases)
		}
	}
}

// What is missing is named, and nothing is restored into it.
func TestGaps(t *testing.T) {
	p := newPast(t, 3)
	for range 30 {
		p.live()
	}
	_, _, _, err := p.state(RecoveryTarget{})
	if !errors.Is(err, ErrEmpty) {
		t.Errorf("an empty line: %v", err)
	}
	p.base(4)
	p.part(4, 8)
	p.part(10, 14) // between 8 and 10 something is missing
	p.base(12)
	p.points[20].FirstRestorable = p.points[20].Position.Revision // compacted before it was archived
	p.part(14, 24)
	at := func(i int) RecoveryTarget { return RecoveryTarget{Time: p.points[i].Time} }
	for _, c := range []struct {
		what string
		want RecoveryTarget
		err  error
	}{
		{"before the first base", at(3), ErrOutOfRange},
		{"revision before the first base", RecoveryTarget{Revision: p.points[4].Position.Revision - 1}, ErrOutOfRange},
		{"before the gap", at(7), nil},
		{"in the gap", at(9), ErrGap},
		{"in the gap, with a file but no base", at(11), ErrGap},
		{"revision in the gap", RecoveryTarget{Revision: p.points[10].Position.Revision}, ErrGap},
		{"behind the gap", at(13), nil},
		{"compacted", RecoveryTarget{Revision: p.points[20].Position.Revision - 1}, ErrGap},
		{"not compacted", RecoveryTarget{Revision: p.points[20].Position.Revision}, nil},
		{"revision behind the end", RecoveryTarget{Revision: p.point.Revision + 1}, ErrOutOfRange},
		{"time behind the end", at(30), nil},
	} {
		if _, _, _, err := p.state(c.want); !errors.Is(err, c.err) {
			t.Errorf("%s: %v, want %v", c.what, err, c.err)
		}
	}
}

// A locked timeline matters only where it may have the wanted state.
func TestChooseBesideLockedLine(t *testing.T) {
	at := func(hour time.Duration) time.Time { return start.Add(hour * time.Hour) }
	all := []Summary{
		{Timeline: Timeline{Folder: "first"}, Origin: Origin{Began: at(0), Revision: 1}, End: at(1), Last: 9},
		{Timeline: Timeline{Folder: "abandoned"}, Origin: Origin{Revision: DefaultRevisionBump + 9}, End: at(3), Last: DefaultRevisionBump + 20, Locked: ErrNoKey},
		{Timeline: Timeline{Folder: "last"}, Origin: Origin{Began: at(4), Revision: 2*DefaultRevisionBump + 4, Parent: "first"}, End: at(6), Last: 2*DefaultRevisionBump + 8},
	}
	for _, c := range []struct {
		want   RecoveryTarget
		folder string // empty if the key is needed
	}{{RecoveryTarget{}, "last"}, {RecoveryTarget{Time: at(5)}, "last"}, {RecoveryTarget{Revision: 5}, "first"}, {RecoveryTarget{Time: at(2)}, ""}, {RecoveryTarget{Revision: DefaultRevisionBump + 10}, ""}} {
		if s, err := Choose(all, "", c.want); s.Timeline.Folder != c.folder || IsLocked(err) != (c.folder == "") {
			t.Errorf("%+v is in %q, %v", c.want, s.Timeline.Folder, err)
		}
	}
	_, err := Choose(all[:2], "", RecoveryTarget{})
	if !IsLocked(err) || !strings.Contains(err.Error(), "to read another timeline") {
		t.Errorf("if the locked line is the last: %v", err)
	}
}
