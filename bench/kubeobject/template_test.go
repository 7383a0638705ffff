package kubeobject

import (
	"bytes"
	"compress/flate"
	"testing"
	"time"
)

// packed returns the length of a value after compression.
func packed(t *testing.T, b []byte) int {
	t.Helper()
	var out bytes.Buffer
	w, err := flate.NewWriter(&out, flate.DefaultCompression)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(b); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Len()
}

// TestTemplate checks the content of holes, and that a hole that does not fit at the end is
// ignored.
func TestTemplate(t *testing.T) {
	tm := newTemplate(24, "a{1:3}b{now:4}c{1:3}{2:2}d")
	one, later, other := tm.appendTo([]byte("x"), 1, 98765), tm.appendTo(nil, 1, 12), tm.appendTo(nil, 2, 12)
	if len(one) != 25 || string(one[:2]) != "xa" || string(one[5:11]) != "b8765c" || !bytes.Equal(one[2:5], one[11:14]) {
		t.Errorf("a value is %q", one)
	}
	if string(later[5:9]) != "0012" || !bytes.Equal(later[:4], one[1:5]) {
		t.Errorf("after %q the same object is %q", one, later)
	}
	if bytes.Equal(other[1:4], later[1:4]) || bytes.Equal(other[13:15], later[13:15]) {
		t.Errorf("two objects are %q and %q", later, other)
	}
	if tm := newTemplate(3, "ab{1:2}"); len(tm.holes) != 0 || string(tm.text) != "ab0" {
		t.Errorf("a cut hole stays: %q, %v", tm.text, tm.holes)
	}
}

// TestObjects checks the sizes of the Kubernetes objects, their compressibility, their timestamps,
// and that their keys are unique.
func TestObjects(t *testing.T) {
	for k, size := range [Kinds]int{430, 10 << 10, 10 << 10, 950} {
		k := Kind(k)
		one := k.Value(nil, 1, time.Hour)
		again := k.Value(nil, 1, time.Hour+time.Second)
		other := k.Value(nil, 2, time.Hour)
		if len(one) != size || k.ValueBytes() != size {
			t.Errorf("a %v has %d bytes, want %d", k, len(one), size)
		}
		if bytes.Equal(one, again) || bytes.Equal(one, other) {
			t.Errorf("two values of a %v are the same", k)
		}
		if at, ok := WrittenAt(one); !ok || at != time.Hour {
			t.Errorf("a %v was written at %v, %v", k, at, ok)
		}
		alone := packed(t, one)
		second := packed(t, append(bytes.Clone(one), other...)) - alone
		t.Logf("a %v of %d bytes compresses to %d, and to %d beside another", k, size, alone, second)
		// In real clusters, pods compress to a quarter or less, and small objects to slightly more
		// than half.
		if most, least := size*2/3, size/8; alone > most || alone < least || second < size/50 {
			t.Errorf("a %v of %d bytes compresses to %d, and to %d beside another", k, size, alone, second)
		}
		keys := map[string]bool{}
		for n := range 50_000 {
			keys[string(k.Key(n))] = true
		}
		if len(keys) != 50_000 {
			t.Errorf("50,000 objects of kind %v have %d keys", k, len(keys))
		}
	}
	if _, ok := WrittenAt([]byte("k8s\x00123")); ok {
		t.Error("a cut stamp was taken")
	}
}
