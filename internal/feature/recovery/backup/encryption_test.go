package backup

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/crypt/crypttest"
)

// countRecords reads the last chain in a directory with a keyring.
func countRecords(t *testing.T, fs vfs.FS, dir string, ring *crypt.Keyring) (records int, err error) {
	chains, err := List(fs, dir)
	check(t, err)
	chain, err := Latest(chains)
	if err == nil {
		err = chain.Unlock(t.Context(), ring, false)
	}
	for i := 0; i < len(chain) && err == nil; i++ {
		err = chain[i].EachRecord(fs, dir, func(_, _ []byte) error { records++; return nil })
	}
	return records, err
}

// Files of version 2 stay readable, with their master key and with their recovery key.
func TestGoldenEncrypted(t *testing.T) {
	dir := filepath.Join("testdata", "v2")
	if *rewrite {
		private, public := crypt.NewRecoveryKey()
		check(t, os.RemoveAll(dir))
		d, err := Open(vfs.Default, dir)
		check(t, err)
		crypttest.WriteKeys(t, filepath.Join(dir, "master.txt"), crypt.NewMasterKey())
		crypttest.WriteKeys(t, filepath.Join(dir, "recovery.txt"), private)
		ring, err := crypt.Open([]string{filepath.Join(dir, "master.txt")}, []string{crypttest.KeyFile(t, public)})
		check(t, errors.Join(err, d.UseKeys(t.Context(), ring)))
		write(t, d, 0, 10)
		check(t, d.UseKeys(t.Context(), ring))
		write(t, d, 10, 20)
		check(t, errors.Join(d.Close(), os.Remove(filepath.Join(dir, lockName))))
	}
	for _, key := range []string{"master.txt", "recovery.txt"} {
		if records, err := countRecords(t, vfs.Default, dir, crypttest.Keyring(t, filepath.Join(dir, key))); records != 40 || err != nil {
			t.Errorf("%s opens %d records: %v", key, records, err)
		}
	}
}

// blocksOf writes an encrypted full backup of several blocks into a new directory, and returns its header and blocks.
func blocksOf(t *testing.T, ring *crypt.Keyring) (head []byte, blocks [][]byte) {
	fs := vfs.NewMem()
	d := open(t, fs)
	check(t, d.UseKeys(t.Context(), ring))
	w, err := d.Create(Header{Number: 1, Time: minute(1)})
	check(t, err)
	chunks, err := snapshot.NewWriter(snapshot.Header{ID: 5, Cluster: 7, Revision: 9, StoreFormat: 1, MachineVersion: 1}, w.Write)
	check(t, err)
	for i := range 2 {
		check(t, chunks.Add(fmt.Appendf(nil, "vkey%d\x00", i), make([]byte, 1<<20)))
	}
	check(t, chunks.Finish())
	f, err := w.Finish()
	check(t, err)
	file, err := fs.Open("b/" + f.Name)
	check(t, err)
	content, err := io.ReadAll(file)
	check(t, errors.Join(err, file.Close()))
	for rest := content[headerLen : len(content)-footerLen]; len(rest) > 0; {
		n := 4 + binary.BigEndian.Uint32(rest)
		blocks, rest = append(blocks, rest[:n]), rest[n:]
	}
	if len(blocks) < 4 || len(content) > 10_000 {
		t.Fatalf("2 MiB of zeros take %d blocks with %d bytes", len(blocks), len(content))
	}
	return content[:headerLen], blocks
}

// Blocks that are changed, left out, reordered or taken from another file are refused, although the length and the SHA-256 of the file
// fit. A file that a user has compressed is read.
func TestTamperedBlocks(t *testing.T) {
	ring := crypttest.Keyring(t)
	head, b := blocksOf(t, ring)
	_, other := blocksOf(t, ring)
	nonces := map[string]bool{}
	for _, block := range slices.Concat(b[1:], other[1:]) {
		nonces[string(block[5:][:12])] = true
	}
	if len(nonces) != 2*(len(b)-1) {
		t.Errorf("%d blocks have %d nonces", 2*(len(b)-1), len(nonces))
	}
	read := func(compress bool, pieces ...[]byte) error {
		content := slices.Concat(pieces...)
		content = binary.BigEndian.AppendUint64(append(content, 0, 0, 0, 0), uint64(len(content)+footerLen))
		sum := sha256.Sum256(content)
		if content = append(content, sum[:]...); compress {
			var packed bytes.Buffer
			z := gzip.NewWriter(&packed)
			_, err := z.Write(content)
			check(t, errors.Join(err, z.Close()))
			content = packed.Bytes()
		}
		fs := vfs.NewMem()
		check(t, fs.MkdirAll("b", 0o700))
		file, err := fs.Create("b/000001-full.backup", vfs.WriteCategoryUnspecified)
		check(t, err)
		_, err = file.Write(content)
		check(t, errors.Join(err, file.Close()))
		chains, err := List(fs, "b")
		check(t, err)
		if err := chains[0][0].Problem; err != nil {
			return err
		}
		if err := chains[0].Unlock(t.Context(), ring, false); err != nil {
			return err
		}
		return chains[0][0].Read(fs, "b", func([]byte) error { return nil }) // without the checks of the chunks themselves
	}
	whole := slices.Concat(b...)
	check(t, errors.Join(read(false, head, whole), read(true, head, whole)))
	h, err := decodeHeader(head)
	check(t, err)
	h.Time = minute(2)
	last := len(b) - 1
	markedLast := bytes.Clone(b[last-1])
	markedLast[4] = methodEncryptedLast
	cases := map[string][][]byte{
		"with another time": {h.encode(), whole}, "without blocks": {head, b[0]}, "without its key": {head, whole[len(b[0]):]},
		"without its last block": {head, slices.Concat(b[:last]...)}, "with an early last block": {head, slices.Concat(b[:last-1]...), markedLast},
		"without a middle block": {head, b[0], b[1], slices.Concat(b[3:]...)}, "reordered": {head, b[0], b[2], b[1], slices.Concat(b[3:]...)},
		"with its last block twice": {head, whole, b[last]}, "with a block of another file": {head, b[0], other[1], slices.Concat(b[2:]...)},
		"with the key of another file": {head, other[0], slices.Concat(b[1:]...)}, "with a plain block": {head, b[0], {0, 0, 0, 2, methodPlain, 0}, slices.Concat(b[2:]...)},
	}
	for at := 0; at < len(whole); at += 7 {
		changed := bytes.Clone(whole)
		changed[at] ^= 1 << (at % 8)
		cases[fmt.Sprint("changed at ", at)] = [][]byte{head, changed}
	}
	for what, pieces := range cases {
		if err := read(false, pieces...); !errors.Is(err, ErrDamaged) {
			t.Errorf("a file %s: %v", what, err)
		}
	}
}

// A chain that the keys do not open is not damaged, does not count for Prune, and stays (K5).
func TestLockedChains(t *testing.T) {
	ctx, fs, plugin := t.Context(), vfs.NewMem(), crypttest.StartPlugin(t)
	d, usual, kms := open(t, fs), crypttest.Keyring(t), crypttest.Keyring(t, plugin.Address)
	for _, ring := range []*crypt.Keyring{nil, kms, usual, usual, kms} {
		check(t, d.UseKeys(ctx, ring))
		write(t, d, 0, 10)
	}
	plugin.Stop()
	needed := string(d.chains[4][0].Masters()[0])
	for what, ring := range map[string]*crypt.Keyring{"no key": nil, "a wrong key": usual, "a plugin that is away": kms} {
		_, readErr := countRecords(t, fs, "b", ring)
		d.ring = ring
		for _, err := range []error{readErr, d.CheckKeys(ctx)} {
			if !crypt.IsKeyProblem(err) || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), needed) {
				t.Errorf("%s: %v", what, err)
			}
		}
	}
	check(t, d.UseKeys(ctx, usual))
	if _, err := d.Create(Header{Since: 10}); err == nil {
		t.Error("a chain is continued with other keys")
	}
	removed, locked, err := d.Prune(ctx, 1, noneForeign)
	if got := fmt.Sprint(removed, locked); err != nil || got != "[000001-full.backup 000003-full.backup] [000002-full.backup]" || FirstMissing(d.chains) != 0 {
		t.Errorf("removed and left are %s, and %d is missing: %v", got, FirstMissing(d.chains), err)
	}
}

// Open reads only the last chain. If that is too damaged to show whether a key is needed, an earlier one does.
func TestEarlierChainsAreReadOnDemand(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	check(t, d.UseKeys(t.Context(), crypttest.Keyring(t)))
	write(t, d, 0, 10)
	write(t, d, 10, 20)
	check(t, d.Close())
	put(t, fs, "000003-full.backup", []byte("damaged"))
	d = open(t, fs)
	if len(d.Chains()) != 1 {
		t.Errorf("Open has read %s", describe(d.Chains()))
	}
	if err := d.CheckKeys(t.Context()); !crypt.IsKeyProblem(err) {
		t.Errorf("a run without the key: %v", err)
	}
	if got, want := describe(d.Chains()), describe(list(t, fs)); got != want {
		t.Errorf("the chains are %s, want %s", got, want)
	}
}
