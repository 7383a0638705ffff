package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// The files of a recovery are written as their golden files, are read again, and are refused if they are damaged.
func TestRecoveryFiles(t *testing.T) {
	d, err := Open(vfs.NewMem(), root, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	own := ident.Lineage{}.Then(0xa1, []uint64{1, 1 << 63})
	later := own.Then(0xb2, nil)
	loss := Loss{ident.Position{Index: 75, Term: 4}, []string{"https://c:2380", "https://d:2380"}, 15, true}
	plan := RecoveryPlan{0xb2, ident.Position{Index: 70, Term: 3}, 12, 1_000_000_012, []string{"https://b:2380"}, loss}
	if err := errors.Join(d.SetLineage(own), d.SetReplacedBy(later), d.SetRecoveryPlan(plan)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name string
		want any
		read func() (any, error)
	}{
		{recoveredName, own, func() (any, error) { return d.Lineage() }},
		{ReplacedName, later, func() (any, error) { return d.ReplacedBy() }},
		{recoveringName, plan, func() (any, error) { return d.RecoveryPlan() }},
	} {
		content, _, err := d.readSealed(c.name)
		if err == nil && *rewrite {
			err = os.WriteFile(filepath.Join("testdata", c.name+".v1"), content, 0o644)
		}
		if err != nil || golden(t, c.name+".v1") != string(content) {
			t.Errorf("today's program writes %s as\n%s%v", c.name, content, err)
		}
		if got, err := c.read(); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s is read as %+v, %v", c.name, got, err)
		}
		for _, damaged := range []string{"", string(content[1:]), string(content[:len(content)-1])} {
			mustWrite(t, d.fs, d.join(c.name), damaged)
			if got, err := c.read(); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s of %q is read as %+v, %v", c.name, damaged, got, err)
			}
		}
	}
	mustWrite(t, d.fs, d.join(recoveringName), golden(t, "RECOVERING-short.v1"))
	plan.Accepted = Loss{}
	if got, err := d.RecoveryPlan(); err != nil || !reflect.DeepEqual(got, plan) {
		t.Errorf("the short form of the plan is read as %+v, %v", got, err)
	}
}
