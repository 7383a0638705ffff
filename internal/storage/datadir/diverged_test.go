package datadir

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The first version of the file DIVERGED stays readable.
func TestGoldenDivergence(t *testing.T) {
	d := &Dir{fs: vfs.NewMem(), path: "/"}
	if err := d.writeSealed(divergedName, []byte(golden(t, "DIVERGED.v1"))); err != nil {
		t.Fatal(err)
	}
	if proof, err := d.Divergence(); err != nil || proof != "entry 7 differs" {
		t.Errorf("%q, %v", proof, err)
	}
}
