package store

import (
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/lib/ident"
)

// The record of the terms keeps its format and its newest positions, and a damaged one names no position.
func TestTermBounds(t *testing.T) {
	golden, err := os.ReadFile("testdata/terms-v1.hex")
	if err != nil {
		t.Fatal(err)
	}
	bounds := TermBounds{{Index: 7, Term: 2}, {Index: 8, Term: 5}}
	record := bounds.Encode()
	if hex.EncodeToString(record) != strings.TrimSpace(string(golden)) {
		t.Errorf("the record is %x", record)
	}
	for i := range record {
		damaged := slices.Clone(record)
		damaged[i] ^= 1
		if DecodeTermBounds(damaged) != nil || DecodeTermBounds(record[:i]) != nil {
			t.Errorf("damage at byte %d is not noticed", i)
		}
	}
	for i := range ident.Index(maxTermBounds) {
		bounds = append(bounds, ident.Position{Index: 9 + i, Term: 6})
	}
	if got := DecodeTermBounds(bounds.Encode()); !slices.Equal(got, bounds[2:]) {
		t.Errorf("a long list becomes %v", got)
	}
}
