package datadir

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// After a power cut at any operation of SetAside, and another while the next Open finishes it, the member is whole in
// exactly one of the two places (D7).
func TestPowerCutDuringSetAside(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	for _, o := range []Options{{}, {Nested: true}, {WALDir: "/fast"}} {
		mem := vfs.NewCrashableMem()
		reopen := func(fs vfs.FS, do func(d *Dir) error) error {
			d, err := Open(fs, root, o)
			if err != nil {
				return err
			}
			return errors.Join(do(d), d.Close())
		}
		err := reopen(mem, func(d *Dir) error {
			return errors.Join(d.Init(identity, "alpha", makeBoth(mem)), d.SetIncarnations(map[ident.MemberID]uint64{7: 7}))
		})
		if err != nil {
			t.Fatal(err)
		}
		check := func(name string, disk vfs.FS) (moved bool) {
			err := reopen(disk, func(d *Dir) error {
				kept, err := d.SetAsideCopies()
				if moved = d.Fresh(); err != nil || moved != (len(kept) == 1) {
					return fmt.Errorf("fresh is %v, and removed/ has %q (%v)", moved, kept, err)
				}
				old := d
				if moved {
					if err := d.Init(ident.Identity{Cluster: identity.Cluster, Member: 9, Incarnation: 9}, "alpha", makeBoth(disk)); err != nil {
						return err
					}
					if old, err = Open(disk, kept[0], Options{ReadOnly: true}); err != nil {
						return err
					}
					defer mustClose(t, old)
				}
				if known, err := old.Incarnations(); err != nil || old.Identity() != identity || known[7] != 7 || len(old.Foreign())+len(d.Foreign()) > 0 {
					return fmt.Errorf("the old member is %v, knows %v (%v), and has the foreign files %q", old.Identity(), known, err, old.Foreign())
				}
				checkWhole(t, name, disk, old.LogDir())
				checkWhole(t, name, disk, old.StoreDir())
				return nil
			})
			if err != nil {
				t.Fatalf("%+v, %s: %v", o, name, err)
			}
			return moved
		}
		found := clones(t, mem, 2, func(fs vfs.FS) error {
			return reopen(fs, func(d *Dir) error { _, err := d.SetAside(); return err })
		})
		var moved []bool
		for i, disk := range found {
			if i%23 == 0 {
				for j, second := range clones(t, disk, 1, func(fs vfs.FS) error { return reopen(fs, func(*Dir) error { return nil }) }) {
					check(fmt.Sprintf("clone %d, then clone %d", i, j), second)
				}
			}
			moved = append(moved, check(fmt.Sprint("clone ", i), disk))
		}
		if moved[0] || slices.Contains(moved[len(moved)-9:], false) {
			t.Errorf("%+v: the clones in which the files have moved are %v", o, moved)
		}
	}
}

// A copy of a directory that was set aside before does not overwrite the first.
func TestSetAsideTwice(t *testing.T) {
	fs := vfs.NewMem()
	for range 2 {
		d := mustOpen(t, fs)
		err := d.Init(identity, "alpha", makeBoth(fs))
		if _, moveErr := d.SetAside(); errors.Join(err, moveErr) != nil {
			t.Fatal(err, moveErr)
		}
		mustClose(t, d)
	}
	d := mustOpen(t, fs)
	defer mustClose(t, d)
	if kept, err := d.SetAsideCopies(); err != nil || len(kept) != 2 {
		t.Errorf("removed/ has %q, %v", kept, err)
	}
}

// At every power cut during Init, a directory has its pledge or its member, and never both.
func TestPledgeLastsUntilTheMemberExists(t *testing.T) {
	mem, list := vfs.NewCrashableMem(), []string{"https://a:2380", "https://b:2380"}
	d := mustOpen(t, mem)
	if err := errors.Join(d.SetPledge(list), d.Close()); err != nil {
		t.Fatal(err)
	}
	for i, disk := range clones(t, mem, 1, initialise) {
		d := mustOpen(t, disk)
		if got, err := d.Pledge(); err != nil || d.Fresh() && !slices.Equal(got, list) || !d.Fresh() && got != nil {
			t.Errorf("clone %d: fresh is %v, and the pledge is %q (%v)", i, d.Fresh(), got, err)
		}
		mustClose(t, d)
	}
}
