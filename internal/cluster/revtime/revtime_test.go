package revtime

import (
	"testing"
	"time"

	"holdfast/internal/lib/ident"
)

// A member remembers for each second the last revision, and for long ago less exactly.
func TestTimes(t *testing.T) {
	var x Index
	at := func(ms int64) int64 { return 1_700_000_000*int64(time.Second) + ms*int64(time.Millisecond) }
	x.put(10, 11, at(100), 0)
	x.put(11, 13, at(900), 0)
	x.put(13, 13, at(1500), 0) // changes nothing
	x.put(13, 14, at(2500), 0)
	x.put(14, 15, at(1000), 0) // the clock of another leader
	for _, c := range []struct {
		revision ident.Revision
		seconds  int64 // -1: unknown
	}{{10, -1}, {11, 0}, {13, 0}, {14, 2}, {15, 2}, {16, -1}} {
		when, ok := x.MadeAt(c.revision)
		if ok != (c.seconds >= 0) || ok && when.UnixNano() != at(1000*c.seconds) {
			t.Errorf("revision %d was made at %v, %v", c.revision, when, ok)
		}
	}
	for _, c := range []struct {
		ms       int64
		revision ident.Revision // 0: unknown
	}{{0, 0}, {899, 0}, {900, 13}, {2499, 13}, {2500, 15}, {9000, 15}} {
		if revision, _, err := x.RevisionAt(time.Unix(0, at(c.ms))); revision != c.revision || err != nil {
			t.Errorf("after %d ms the revision was %d, %v", c.ms, revision, err)
		}
	}
	for i := range ident.Revision(2 * maxSeconds) {
		x.put(15+i, 16+i, at(10_000+1000*int64(i)), 0)
	}
	if n := len(x.list); n > maxSeconds {
		t.Errorf("%d seconds are remembered", n)
	}
	last := ident.Revision(15 + 2*maxSeconds)
	if when, ok := x.MadeAt(last); !ok || when.UnixNano() != at(10_000+1000*(2*maxSeconds-1)) {
		t.Errorf("the last revision was made at %v, %v", when, ok)
	}
	for i := int64(0); i < 2*maxSeconds; i += maxSeconds/8 - 1 { // an old time has its own revision, or none
		if revision, _, err := x.RevisionAt(time.Unix(0, at(10_500+1000*i))); err != nil || revision > 0 && int64(revision) != 16+i || revision == 0 && i > maxSeconds*5/4 {
			t.Fatalf("second %d has revision %d, %v", i, revision, err)
		}
	}
	x.put(500, 501, at(0), 0) // a snapshot has replaced the store
	if _, ok := x.MadeAt(last); ok {
		t.Error("a store that was replaced is remembered")
	}
}
