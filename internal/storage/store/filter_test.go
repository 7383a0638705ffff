package store

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
)

// No filter is larger than its limit, and Pebble's own policy, which older releases read with, finds every key in it.
func TestFilterSize(t *testing.T) {
	reader := bloom.FilterPolicy(10)
	if filterPolicy.Name() != reader.Name() {
		t.Fatalf("the filters are named %s", filterPolicy.Name())
	}
	for keys, rulesOut := range map[int]bool{1: true, 400_000: true, 450_000: false} {
		w := filterPolicy.NewWriter(pebble.TableFilter)
		for i := range keys {
			w.AddKey(fmt.Append(nil, i))
		}
		filter := w.Finish(nil)
		if len(filter) > maxFilterBytes {
			t.Errorf("the filter of %d keys has %d bytes", keys, len(filter))
		}
		ruledOut := 0
		for i := range keys + 100 {
			if reader.MayContain(pebble.TableFilter, filter, fmt.Append(nil, i)) {
				continue
			}
			if ruledOut++; i < keys {
				t.Fatalf("the filter of %d keys rules out key %d", keys, i)
			}
		}
		if rulesOut != (ruledOut > 90) {
			t.Errorf("the filter of %d keys rules out %d of 100 others", keys, ruledOut)
		}
	}
}
