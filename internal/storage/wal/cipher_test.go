package wal

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// testCipher must not change, because it has encrypted the golden files.
func testCipher(sequence uint64) cipher.AEAD {
	key := sha256.Sum256(fmt.Append(nil, "segment ", sequence))
	block, _ := aes.NewCipher(key[:])
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return aead
}

// useCipher encrypts the logs of the tests that take their cipher from smallLog.
func useCipher(t *testing.T) {
	smallLog.Cipher = testCipher
	t.Cleanup(func() { smallLog.Cipher = nil })
}

// seedCount returns how many of n seeds a test runs: all within TestAllSeedsIntegration, and otherwise a sixth. With a
// cipher they are fewer. "make disk-faults-storage" sets HOLDFAST_ALL_ENCRYPTED, and runs all.
func seedCount(t *testing.T, n uint64) uint64 {
	switch {
	case os.Getenv("HOLDFAST_ALL_ENCRYPTED") != "":
		return n
	case smallLog.Cipher != nil:
		return max(1, n/8)
	case strings.HasPrefix(t.Name(), "TestAllSeedsIntegration/"):
		return n
	}
	return max(1, n/6)
}

// TestAllSeedsIntegration runs the tests of random work and crashes with more seeds.
func TestAllSeedsIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	t.Run("model", TestModel)
	t.Run("power cuts", TestPowerCuts)
	t.Run("strict disk", TestStrictDisk)
}

// TestEncrypted runs the tests of crashes and damage with an encrypted log. Cut and Inspect get no key in them.
func TestEncrypted(t *testing.T) {
	useCipher(t)
	t.Run("model", TestModel)
	t.Run("power cuts", TestPowerCuts)
	t.Run("strict disk", TestStrictDisk)
	t.Run("flipped bytes", TestEveryFlippedByte)
	t.Run("cut", TestCut)
	t.Run("interrupted cut", TestCutInterrupted)
	if os.Getenv("HOLDFAST_ALL_ENCRYPTED") != "" {
		t.Run("failing operations", TestEveryFailingOperation)
	}
}

// TestNoNonceRepeats records every entry that reaches a file, through reused segments, power cuts, and copies of the
// directory that write different entries at the same offsets. No nonce may encrypt two of them, and no data is readable.
func TestNoNonceRepeats(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	useCipher(t)
	seen, places, overwritten := map[string]string{}, map[string]string{}, 0
	record := func(l *Log) {
		for _, s := range l.mu.segments {
			content := readFile(t, l.fs, s.path)
			_, _, err := newScan(s, s.size).all(func(r scannedRecord) error {
				if r.kind != kindEntry {
					return nil
				}
				payload := string(content[r.offset+recordHead:][:r.length])
				nonce, place := payload[entryHead:][:12], fmt.Sprint(s.sequence, " ", r.offset)
				if other, ok := seen[nonce]; ok && other != payload {
					t.Fatalf("the nonce %x is used twice", nonce)
				}
				if other, ok := places[place]; ok && other != payload {
					overwritten++
				}
				seen[nonce], places[place] = payload, payload
				if plain := entry(binary.LittleEndian.Uint64(r.head[8:]), binary.LittleEndian.Uint64(r.head), 12); bytes.Contains(content, plain.Data) {
					t.Fatalf("%s has the data of an entry: %q", s.path, plain.Data)
				}
				return nil
			})
			must(t, err)
		}
	}
	original := vfs.NewCrashableMem()
	create(t, original, smallLog)
	for copied := range uint64(3) {
		fs, a, rng := original.CrashClone(vfs.CrashCloneCfg{}), newAuthor(copied/2), rand.New(rand.NewPCG(copied, 1))
		for range 15 {
			a.log = open(t, fs, a.applied, smallLog)
			a.now = a.check(t, a.log)
			a.now.state = hardStateFromProto(a.log.HardState())
			a.durable()
			for range 10 {
				must(t, a.step())
				record(a.log)
			}
			fs = fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * rng.IntN(3), RNG: rng})
		}
	}
	if len(seen) < 300 || overwritten == 0 {
		t.Errorf("the test saw %d entries, and %d at the place of another", len(seen), overwritten)
	}
}

// TestCipherMismatch checks that a log is not called damaged because a cipher is missing or too many.
func TestCipherMismatch(t *testing.T) {
	for _, c := range [][2]Cipher{{testCipher, nil}, {nil, testCipher}} {
		fs := vfs.NewMem()
		create(t, fs, Options{SegmentBytes: 8192, Cipher: c[0]})
		if _, err := Open(fs, testDir, testID, Witness{}, Options{Cipher: c[1]}); !errors.Is(err, ErrEncryption) {
			t.Errorf("a log that is encrypted (%t) is opened with %v", c[0] != nil, err)
		}
	}
}

// TestChangedEntry changes the type or the data of an entry and corrects its checksums.
func TestChangedEntry(t *testing.T) {
	useCipher(t)
	for _, at := range []int{entryHead - 1, entryHead, entryHead + 20} {
		fs := vfs.NewMem()
		l := newLog(t, fs, smallLog)
		must(t, l.Append(entriesOf(1, 1, 1, 50), nil))
		must(t, l.Close())
		file, err := fs.UnsafeGetFileDataBuffer(l.tail.path)
		must(t, err)
		f, _ := decodeFrame(file[headerSize:], l.tail.seed, headerSize, l.tail.size)
		body := file[headerSize+recordHead : headerSize+recordSize(f.length)]
		body[at] ^= 1
		f.body = crc32.Checksum(body, codec.Castagnoli)
		f.encode(file[headerSize:], l.tail.seed, headerSize)
		if _, err := open(t, fs, ident.Position{}, smallLog).Entries(1, 2, 1000); !errors.As(err, new(*Corruption)) {
			t.Errorf("after a change of byte %d of the payload: %v", at, err)
		}
	}
}

// TestVersion2 checks that the files in testdata/v2 can be opened, and inspected without a key.
func TestVersion2(t *testing.T) {
	useCipher(t)
	written := vfs.NewMem()
	want := goldenWork(t, written, func(string) {})
	if _, err := os.Stat("testdata/v2"); *rewrite && err != nil { // never again, because the nonces would differ
		_, err := vfs.Clone(written, vfs.Default, testDir, "testdata/v2", vfs.CloneSkip(func(path string) bool { return filepath.Ext(path) == spareSuffix }))
		must(t, err)
	}
	kept := vfs.NewMem()
	_, err := vfs.Clone(vfs.Default, kept, "testdata/v2", testDir)
	must(t, err)
	for listing, fs := range map[string]vfs.FS{"v2.txt": kept, "v2-seal-room.txt": written} {
		var out bytes.Buffer
		report, err := Inspect(fs, testDir, &out)
		must(t, err)
		if report.Damage != nil || !report.Encrypted {
			t.Errorf("the report is %+v", report)
		}
		golden(t, listing, out.Bytes())
	}
	sameEntries(t, all(t, open(t, kept, ident.Position{Index: 3, Term: 2}, smallLog)), want.entries)
}
