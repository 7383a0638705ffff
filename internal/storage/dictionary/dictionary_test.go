package dictionary

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the golden file anew; a difference is a new format and needs a new version")

// pod returns a key and a value whose text is mostly that of every pod.
func pod(n int) (key, value []byte) {
	for i := range 20 {
		value = fmt.Appendf(value, "container %d of checkout-%08x runs registry.example.com/platform/checkout:v1.4 since %d with 250m and 512Mi\n", i, n*0x9e3779b1, n*7919)
	}
	return podKey(n), value
}

func podKey(n int) []byte {
	return fmt.Appendf(nil, "/registry/pods/team-%d/checkout-%08x", n%7, n*0x9e3779b1)
}

// learn lets m see values of a kind until it has a dictionary for them.
func learn(t *testing.T, m *Trainer, next func(n int) (key, value []byte)) *Dict {
	t.Helper()
	for n := range 10_000 {
		if _, d, made := m.Compress(next(n)); made {
			return d
		}
	}
	t.Fatal("no dictionary was made")
	return nil
}

func TestValuesOfOneKindGetSmall(t *testing.T) {
	m := NewTrainer(nil)
	learn(t, m, pod)
	key, value := pod(1000)
	packed, d, made := m.Compress(key, value)
	if made || len(packed) > len(value)/5 {
		t.Errorf("a value of %d bytes takes %d, and a second dictionary was made: %v", len(value), len(packed), made)
	}
	if Length(packed) != len(value) {
		t.Errorf("the length is %d, want %d", Length(packed), len(value))
	}
	got, err := Find(d.ID()).Append([]byte("before "), packed)
	if err != nil || string(got) != "before "+string(value) {
		t.Errorf("unpacked %q (%v), want %q", got, err, value)
	}
}

// After a restart, the dictionaries of the store are used again.
func TestMakerUsesStoredDictionaries(t *testing.T) {
	first := learn(t, NewTrainer(nil), pod)
	stored, err := Add(first.ID(), first.Record())
	if err != nil {
		t.Fatal(err)
	}
	if packed, d, made := NewTrainer([]*Dict{stored}).Compress(pod(5000)); packed == nil || d != stored || made {
		t.Errorf("%d bytes with dictionary %v, made: %v", len(packed), d, made)
	}
}

func TestValuesWithoutCommonTextStay(t *testing.T) {
	m := NewTrainer(nil)
	for n := range 20_000 {
		value := make([]byte, 300)
		rand.Read(value)
		if packed, d, _ := m.Compress(fmt.Appendf(nil, "/registry/secrets/%d", n), value); packed != nil || d != nil {
			t.Fatalf("random value %d was packed to %d bytes", n, len(packed))
		}
	}
}

// A better dictionary takes the place of the old one when the values of a kind have changed (and only then).
func TestValuesThatChange(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	m := NewTrainer(nil)
	first := learn(t, m, pod)
	other := func(n int) (key, value []byte) {
		return podKey(n), []byte(strings.Repeat(fmt.Sprintf("initContainer %d waits for the volume pvc-%x of the database; ", n, n*7919), 9))
	}
	second := learn(t, m, other)
	if second.number != first.number+1 || second.kind != first.kind {
		t.Errorf("dictionary %d of %q follows %d of %q", second.number, second.kind, first.number, first.kind)
	}
	for n := range 100_000 {
		if _, _, made := m.Compress(other(n + 20_000)); made {
			t.Fatal("a dictionary was replaced although the values had not changed")
		}
	}
}

// What a single key has held does not get into a dictionary, which is kept forever.
func TestDictionaryHasNoSecrets(t *testing.T) {
	secret := func(n int) string { return fmt.Sprintf("%032x", uint64(n+1)*0x9e3779b185ebca87) }
	d := learn(t, NewTrainer(nil), func(n int) (key, value []byte) {
		key, value = pod(n)
		return key, fmt.Appendf(value, "password=%s and some more text that all of them have", secret(n))
	})
	for n := range 100 {
		for at := 0; at+8 <= len(secret(n)); at++ {
			if part := secret(n)[at:][:8]; strings.Trim(part, "0") != "" && bytes.Contains(d.Record(), []byte(part)) {
				t.Errorf("%q of the secret of key %d is in the dictionary", part, n)
			}
		}
	}
	if !bytes.Contains(d.Record(), []byte("some more text")) {
		t.Error("the common text is not in the dictionary")
	}
}

// The number of kinds, and the memory for learning, are limited.
func TestManyKinds(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	m := NewTrainer(nil)
	for n := range 50_000 {
		_, value := pod(n)
		m.Compress(fmt.Appendf(nil, "/users/%d/profile", n%10_000), value)
	}
	samples := 0
	for _, k := range m.kinds {
		samples += len(k.samples)
	}
	if len(m.kinds) > maxKinds+1 || samples > maxLearning*learnValues {
		t.Errorf("%d kinds with %d samples", len(m.kinds), samples)
	}
	if packed, _, _ := m.Compress([]byte("/users/1000000/profile"), bytes.Repeat([]byte("a profile "), 50)); packed == nil {
		t.Error("values of further kinds are not packed")
	}
}

func TestDamagedRecords(t *testing.T) {
	d := learn(t, NewTrainer(nil), pod)
	record := bytes.Clone(d.Record())
	for at := range record {
		record[at] ^= 1 << (at % 8)
		if _, err := Add(d.ID()+1, record); err == nil {
			t.Fatalf("a record with a change at %d was taken under another id", at)
		}
		record[at] ^= 1 << (at % 8)
	}
	record[0] = recordVersion + 1
	if _, err := Add(1, record); err != ErrNewer {
		t.Errorf("a later version: %v", err)
	}
}

func FuzzPack(f *testing.F) {
	m := NewTrainer(nil)
	for n := range 100 {
		m.Compress(pod(n))
	}
	_, value := pod(77)
	f.Add(value)
	f.Add(bytes.Repeat([]byte{0}, 200))
	f.Fuzz(func(t *testing.T, value []byte) {
		packed, d, _ := m.Compress([]byte("/registry/pods/a/b"), value)
		if packed == nil {
			return
		}
		got, err := d.Append(nil, packed)
		if err != nil || !bytes.Equal(got, value) {
			t.Fatalf("%x became %x (%v)", value, got, err)
		}
		// Damage is either noticed or gives a value of the stated length; it never panics.
		for at := 0; at < len(packed); at += 1 + len(packed)/50 {
			packed[at]++
			if n := Length(packed); n < 1<<20 {
				_, _ = d.Append(nil, packed)
			}
			packed[at]--
		}
	})
}

// A value that an earlier release has packed can always be read.
func TestGolden(t *testing.T) {
	path := filepath.Join("testdata", "packed-v1.hex")
	_, want := pod(123)
	if *rewrite {
		m := NewTrainer(nil)
		d := learn(t, m, pod)
		packed, _, _ := m.Compress(pod(123))
		lines := fmt.Sprintf("%016x\n%x\n%x\n", d.ID(), d.Record(), packed)
		if err := os.WriteFile(path, []byte(lines), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var id uint64
	lines := strings.Split(string(b), "\n")
	if _, err := fmt.Sscanf(lines[0], "%x", &id); err != nil {
		t.Fatal(err)
	}
	record, err := hex.DecodeString(lines[1])
	if err != nil {
		t.Fatal(err)
	}
	packed, err := hex.DecodeString(lines[2])
	if err != nil {
		t.Fatal(err)
	}
	d, err := Add(id, record)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := d.Append(nil, packed); err != nil || !bytes.Equal(got, want) {
		t.Errorf("read %q (%v), want %q", got, err, want)
	}
}

// A long common text stays in one piece, although words of it have occurred before.
func TestCommonTextStaysWhole(t *testing.T) {
	const first, second = "image registry.example.com/platform/web", "sidecar registry.example.com/platform/log with 64Mi"
	var samples [][]byte
	for n := range learnValues {
		samples = append(samples, fmt.Appendf(nil, "%s%c%s", first, 'A'+n, second))
	}
	if got := string(commonText(samples)); got != first+second {
		t.Errorf("the common text is %q", got)
	}
}
