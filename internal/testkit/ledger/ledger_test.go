package ledger

import (
	"maps"
	"testing"
)

// Each kind of difference is found by the checks that forbid it.
func TestDifferences(t *testing.T) {
	acknowledged := Keys{}
	acknowledged.Put("a", []byte("1"), 2)
	acknowledged.Put("b", nil, 3)
	for name, test := range map[string]struct {
		change      func(Keys)
		kept, equal bool
	}{
		"none":     {func(Keys) {}, true, true},
		"extra":    {func(k Keys) { k.Put("c", nil, 4) }, true, false},
		"missing":  {func(k Keys) { delete(k, "b") }, false, false},
		"value":    {func(k Keys) { k.Put("a", []byte("2"), 2) }, false, false},
		"revision": {func(k Keys) { k.Put("a", []byte("1"), 4) }, false, false},
	} {
		stored := maps.Clone(acknowledged)
		test.change(stored)
		if err := acknowledged.CheckKept(stored); (err == nil) != test.kept {
			t.Errorf("%s: CheckKept returns %v", name, err)
		}
		if err := acknowledged.CheckEqual(stored); (err == nil) != test.equal {
			t.Errorf("%s: CheckEqual returns %v", name, err)
		}
		if same := acknowledged.Digest() == stored.Digest(); same != test.equal {
			t.Errorf("%s: the digests are equal: %v", name, same)
		}
	}
}
