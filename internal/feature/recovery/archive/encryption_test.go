package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/crypt/crypttest"
)

// encryptedLine begins an encrypted timeline in b.
func encryptedLine(t *testing.T, objects objstore.Store, backupID uint64, ring *crypt.Keyring) *Timeline {
	t.Helper()
	tl := &Timeline{ObjectStore: objects, Folder: TimelineFolder(backupID), Keys: NewKeys(ring)}
	check(t, objects.Put(t.Context(), tl.Folder+"/about", nil))
	check(t, tl.Encrypt(t.Context()))
	return tl
}

// firstLine opens the first timeline in b as a new process does.
func firstLine(t *testing.T, objects objstore.Store, ring *crypt.Keyring) *Timeline {
	t.Helper()
	timelines, err := Timelines(t.Context(), objects, NewKeys(ring))
	check(t, err)
	return &timelines[0]
}

func ringOf(t *testing.T, keys ...crypt.FileKey) *crypt.Keyring {
	return crypttest.Keyring(t, crypttest.KeyFile(t, keys...))
}

func readAll(objects objstore.Store, name string) ([]byte, error) {
	var all bytes.Buffer
	_, err := all.ReadFrom(objstore.NewReader(context.Background(), objects, name))
	return all.Bytes(), err
}

func randomBytes(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

// An encrypted object has the size and the ranges of the plain one, however it was written. No nonce repeats, although all objects
// have the same name and begin with the same bytes.
func TestEncryptedObjects(t *testing.T) {
	ctx, random, b := t.Context(), rand.New(rand.NewPCG(1, 2)), objstore.Directory(vfs.NewMem(), "bucket")
	ring := ringOf(t)
	writer := encryptedLine(t, b, 1, ring)
	name, nonces := writer.join("parts/x"), map[string]bool{}
	for _, size := range []int{0, 1, 100, chunkBytes - 1, chunkBytes, chunkBytes + 1, 3 * chunkBytes, 20*chunkBytes + 77} {
		want := randomBytes(1, size)
		for _, sources := range []bool{false, true} {
			if !sources {
				check(t, writer.Objects().Put(ctx, name, want))
			} else {
				u, err := writer.Objects().Create(ctx, name)
				check(t, err)
				for piece := range slices.Chunk(want, 1+random.IntN(3*chunkBytes)) {
					_, err := u.Write(piece)
					check(t, err)
				}
				check(t, u.Complete())
			}
			stored, err := readAll(b, name)
			check(t, err)
			if size > 16 && bytes.Contains(stored, want[:16]) {
				t.Fatalf("%d bytes are stored as they are", size)
			}
			for chunk := range slices.Chunk(stored, storedChunkBytes) {
				nonce := string(chunk[chunkHeaderLen:][:12])
				if nonces[nonce] {
					t.Fatalf("the nonce %x is used twice", nonce)
				}
				nonces[nonce] = true
			}
			objects := firstLine(t, b, ring).Objects()
			entries, err := objects.List(ctx, writer.join("parts"), "")
			if got, readErr := readAll(objects, name); err != nil || readErr != nil || !bytes.Equal(got, want) || entries[0].Size != int64(size) {
				t.Fatalf("%d bytes are listed as %v (%v) and read as %d bytes (%v)", size, entries, err, len(got), readErr)
			}
			for range 50 {
				at, n := random.IntN(size+1), random.IntN(3*chunkBytes)
				if got, err := objects.Read(ctx, name, int64(at), n); err != nil || !bytes.Equal(got, want[at:min(at+n, size)]) {
					t.Fatalf("%d bytes at %d of %d are read as %d bytes: %v", n, at, size, len(got), err)
				}
			}
		}
	}
}

// Chunks that are changed, cut, reordered or taken from elsewhere are refused. Those of a repeated Put fit together.
func TestTamperedChunks(t *testing.T) {
	ctx, b, ring := t.Context(), objstore.Directory(vfs.NewMem(), "bucket"), ringOf(t)
	timeline, otherLine := encryptedLine(t, b, 1, ring), encryptedLine(t, b, 2, ring)
	want, name := randomBytes(2, 3*chunkBytes), timeline.join("parts/x")
	chunksOf := func(tl *Timeline, name string) [][]byte {
		check(t, tl.Objects().Put(ctx, tl.join(name), want))
		stored, err := readAll(b, tl.join(name))
		check(t, err)
		return slices.Collect(slices.Chunk(stored, storedChunkBytes))
	}
	c, again, otherName, foreign := chunksOf(timeline, "parts/x"), chunksOf(timeline, "parts/x"), chunksOf(timeline, "parts/y"), chunksOf(otherLine, "parts/x")
	// The other timeline's key objects come along, under their own names and under this timeline's.
	objects, err := otherLine.listKeyObjects(ctx)
	check(t, err)
	for _, o := range objects {
		content, err := readAll(b, o.path)
		check(t, err)
		check(t, b.Put(ctx, strings.Replace(o.path, otherLine.Folder, timeline.Folder, 1), content))
		check(t, b.Put(ctx, strings.ReplaceAll(o.path, otherLine.Folder, timeline.Folder), content))
	}
	reader := firstLine(t, b, ring)
	read := func(chunks ...[]byte) ([]byte, error) {
		check(t, b.Put(ctx, name, slices.Concat(chunks...)))
		return readAll(reader.Objects(), name)
	}
	if got, err := read(c[0], again[1], c[2], again[3]); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the chunks of two attempts: %v", err)
	}
	cases := map[string][][]byte{
		"empty": nil, "without its last chunk": c[:3], "without two chunks": c[:2], "without its first chunk": c[1:], "without a middle chunk": {c[0], c[2], c[3]},
		"with an early last chunk": {c[0], c[3]}, "reordered": {c[1], c[0], c[2], c[3]}, "with a chunk twice": {c[0], c[0], c[2], c[3]}, "with a byte more": append(c[:4:4], []byte{0}),
		"of another name": otherName, "with a chunk of another name": {c[0], otherName[1], c[2], c[3]}, "of another line": foreign, "plain": {sample(t, Segment)},
	}
	whole := slices.Concat(c...)
	for at := range whole {
		if in := at % storedChunkBytes; in < chunkOverhead+2 && at/storedChunkBytes != 1 || in > storedChunkBytes-3 || at%2003 == 0 {
			changed := bytes.Clone(whole)
			changed[at] ^= 0x80
			cases[fmt.Sprint("changed at ", at)], cases[fmt.Sprint("cut at ", at)] = [][]byte{changed}, [][]byte{whole[:at]}
		}
	}
	for what, chunks := range cases {
		if got, err := read(chunks...); !errors.Is(err, ErrDamaged) || !bytes.HasPrefix(want, got) {
			t.Errorf("an object %s is read as %d bytes: %v", what, len(got), err)
		}
	}
}

// An encrypted timeline is read for ever, with its master key and with its recovery key, also from another folder.
func TestGoldenEncrypted(t *testing.T) {
	ctx, dir := t.Context(), filepath.Join("testdata", "v3")
	f := File{Level: HourlySegment, Start: Position{4, 5}, End: Position{7, 9}, Unique: "1"}
	if *rewrite {
		private, public := crypt.NewRecoveryKey()
		check(t, errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)))
		crypttest.WriteKeys(t, filepath.Join(dir, "master.txt"), crypt.NewMasterKey())
		crypttest.WriteKeys(t, filepath.Join(dir, "recovery.txt"), private)
		ring, err := crypt.Open([]string{filepath.Join(dir, "master.txt")}, []string{crypttest.KeyFile(t, public)})
		check(t, err)
		tl := encryptedLine(t, objstore.Directory(vfs.Default, dir), 1, ring)
		check(t, tl.WriteOrigin(ctx, Origin{Cluster: 7, Began: start, Revision: 4}))
		check(t, tl.Objects().Put(ctx, tl.Path(&f), sample(t, HourlySegment)))
	}
	want, err := os.ReadFile(filepath.Join("testdata", "v2", "hour.txt"))
	check(t, err)
	for key, place := range map[string]string{"master.txt": dir, "recovery.txt": filepath.Join(dir, TimelineFolder(1))} {
		tl := firstLine(t, objstore.Directory(vfs.Default, place), crypttest.Keyring(t, filepath.Join(dir, key)))
		content, err := readAll(tl.Objects(), tl.Path(&f))
		check(t, err)
		origin, err := tl.ReadOrigin(ctx)
		if got, describeErr := describe(content); err != nil || describeErr != nil || got != string(want) || origin.Cluster != 7 {
			t.Errorf("with %s: %+v, %v, %v\n%s", key, origin, err, describeErr, got)
		}
	}
}

// A key that is missing, wrong or out of reach is named, and makes no file unusable (C7). Lost key objects are damage.
func TestLockedLine(t *testing.T) {
	ctx, b, plugin := t.Context(), objstore.Directory(vfs.NewMem(), "bucket"), crypttest.StartPlugin(t)
	p := &past{t: t, timeline: *encryptedLine(t, b, 1, crypttest.Keyring(t, plugin.Address))}
	f := p.write(File{Level: BaseBackup, End: Position{1, 1}}, []RestorePoint{{Time: start, Position: Position{1, 1}, FirstRestorable: 1}}, nil)
	listed, err := ListEncryption(ctx, b)
	if err != nil || len(listed) != 1 || !listed[0].Encrypted || len(listed[0].Keys) != 1 {
		t.Fatalf("listed as %+v: %v", listed, err)
	}
	plugin.Stop()
	check(t, p.timeline.CheckFile(ctx, &f)) // the writer needs the plugin no more
	for what, ring := range map[string]*crypt.Keyring{"no key": nil, "a wrong key": ringOf(t), "a plugin that is away": crypttest.Keyring(t, plugin.Address)} {
		tl := firstLine(t, b, ring)
		_, findErr := tl.Find(ctx, RecoveryTarget{})
		_, verifyErr := tl.Verify(ctx, func(File) {})
		_, sectionErr := tl.OpenKeyRange(ctx, &f, KeyRange{First: []byte("v"), Single: true})
		_, rewrapErr := tl.Rewrap(ctx, true)
		all, err := Summarize(ctx, b, tl.Keys)
		check(t, err)
		_, chooseErr := Choose(all, "", RecoveryTarget{})
		for i, err := range []error{findErr, verifyErr, sectionErr, rewrapErr, chooseErr, tl.Unlock(ctx), tl.Objects().Put(ctx, tl.join("parts/x"), nil)} {
			if _, unusable := UnusableFile(err); unusable || !IsLocked(err) || !strings.Contains(err.Error(), listed[0].Keys[0]) || strings.Contains(err.Error(), "damage") {
				t.Errorf("%s, call %d: %v", what, i, err)
			}
		}
	}
	objects, err := p.timeline.listKeyObjects(ctx)
	check(t, err)
	for _, lose := range []func(string) error{func(path string) error { return b.Put(ctx, path, []byte("x")) }, func(path string) error { return b.Remove(ctx, path) }} {
		for _, o := range objects {
			check(t, lose(o.path))
		}
		if _, unusable := UnusableFile(firstLine(t, b, ringOf(t)).CheckFile(ctx, &f)); !unusable {
			t.Error("a file whose data key is lost is usable")
		}
		tl := firstLine(t, b, nil)
		if err := errors.Join(tl.Unlock(ctx), tl.CheckFile(ctx, &f)); !IsLocked(err) {
			t.Errorf("without a key, a line whose data key is lost does not count as encrypted: %v", err)
		}
		if e, err := tl.Encryption(ctx); err != nil || !e.Encrypted || e.Damage == "" || len(e.Keys) > 0 {
			t.Errorf("a line whose data key is lost is listed as %+v: %v", e, err)
		}
	}
}

// mortal is the object store of a process that dies at a write. That write may still take effect.
type mortal struct {
	objstore.Store
	writesLeft int
	lastCounts bool
}

var errKilled = errors.New("killed")

func (m *mortal) write(do func() error) error {
	if m.writesLeft--; m.writesLeft >= 0 {
		return do()
	}
	if m.writesLeft == -1 && m.lastCounts {
		_ = do()
	}
	return errKilled
}

func (m *mortal) Put(ctx context.Context, name string, content []byte) error {
	return m.write(func() error { return m.Store.Put(ctx, name, content) })
}

func (m *mortal) Remove(ctx context.Context, name string) error {
	return m.write(func() error { return m.Store.Remove(ctx, name) })
}

// rotated is a timeline with a file under each of two data keys, and the keys of a third rotation.
type rotated struct {
	t                         *testing.T
	bucket                    objstore.Store
	old, next, private        crypt.FileKey
	path                      string // of the members' key file
	ring                      *crypt.Keyring
	oldRing, nextRing, inSafe *crypt.Keyring
}

func newRotated(t *testing.T) *rotated {
	r := &rotated{t: t, old: crypt.NewMasterKey(), next: crypt.NewMasterKey(), path: crypttest.KeyFile(t)}
	private, public := crypt.NewRecoveryKey()
	var err error
	r.ring, err = crypt.Open([]string{r.path}, []string{crypttest.KeyFile(t, public)})
	check(t, err)
	r.private, r.oldRing, r.nextRing, r.inSafe = private, ringOf(t, r.old), ringOf(t, r.next), ringOf(t, private)
	return r
}

// begin returns the writer of a new timeline that only the old key and the recovery key open.
func (r *rotated) begin() (*Timeline, *mortal) {
	t := r.t
	r.bucket = objstore.Directory(vfs.NewMem(), "bucket")
	crypttest.WriteKeys(t, r.path, r.old, crypt.NewMasterKey())
	m := &mortal{Store: r.bucket, writesLeft: 1000}
	tl := encryptedLine(t, m, 1, r.ring)
	check(t, tl.Objects().Put(t.Context(), tl.join("parts/0"), []byte("0")))
	crypttest.WriteKeys(t, r.path, r.old)
	_, err := tl.Rewrap(t.Context(), true)
	check(t, errors.Join(err, tl.Objects().Put(t.Context(), tl.join("parts/1"), []byte("1"))))
	return tl, m
}

// read reads both files with a keyring.
func (r *rotated) read(ring *crypt.Keyring) error {
	tl := firstLine(r.t, r.bucket, ring)
	for _, want := range []string{"0", "1"} {
		if got, err := readAll(tl.Objects(), tl.join("parts/"+want)); err != nil || string(got) != want {
			return fmt.Errorf("file %s is read as %q: %w", want, got, err)
		}
	}
	return tl.Unlock(r.t.Context())
}

// checkDone checks that only the next key and the recovery key open the timeline, and that new files have a data key that the old one never opened.
func (r *rotated) checkDone(what string) {
	t := r.t
	t.Helper()
	tl := firstLine(t, r.bucket, r.ring)
	e, err := tl.Encryption(t.Context())
	if err := errors.Join(err, r.read(r.nextRing), r.read(r.inSafe)); err != nil || e.Damage != "" || !slices.Equal(e.Keys, []string{r.next.String(), r.private.String()}) || partlyOpening(t, tl, e.Keys) {
		t.Fatalf("%s: the line has %+v: %v", what, e, err)
	}
	if keys := tl.encrypted.dataKeys(); tl.encrypted.newestKey().number != 3 || len(tl.encrypted.objects) != keyCopies*len(keys) {
		t.Fatalf("%s: there are the data keys %v in %d objects", what, keys, len(tl.encrypted.objects))
	}
	if changed, err := tl.Rewrap(t.Context(), true); changed || err != nil {
		t.Fatalf("%s: one more run changes something: %v", what, err)
	}
}

// The leader is killed at each write of a rotation. One master key still opens the whole timeline, so does the recovery key, and the next
// leader finishes the rotation (C8).
func TestRotationWithKills(t *testing.T) {
	r := newRotated(t)
	for kill, killed := 0, true; killed; kill++ {
		what := fmt.Sprintf("killed at write %d (it counts: %v)", kill/2, kill%2 == 1)
		tl, m := r.begin()
		m.writesLeft, m.lastCounts, killed = kill/2, kill%2 == 1, false
		for _, keys := range [][]crypt.FileKey{{r.next, r.old}, {r.next}} {
			crypttest.WriteKeys(t, r.path, keys...)
			if _, err := tl.Rewrap(t.Context(), true); errors.Is(err, errKilled) {
				killed = true
				if oldErr, nextErr, safeErr := r.read(r.oldRing), r.read(r.nextRing), r.read(r.inSafe); oldErr != nil && nextErr != nil || safeErr != nil {
					t.Fatalf("%s: the old key gives %v, the next %v, the recovery key %v", what, oldErr, nextErr, safeErr)
				}
				if tl = firstLine(t, r.bucket, r.ring); r.read(r.ring) != nil {
					t.Fatalf("%s: the listed keys give %v", what, r.read(r.ring))
				}
				_, err = tl.Rewrap(t.Context(), true)
				check(t, err)
			} else {
				check(t, err)
			}
		}
		r.checkDone(what)
	}
}

// slow is an object store whose requests take random times.
type slow struct {
	objstore.Store
	random *rand.Rand
}

func (s slow) wait() { time.Sleep(time.Duration(s.random.ExpFloat64() * float64(time.Second))) }

func (s slow) Put(ctx context.Context, name string, content []byte) error {
	s.wait()
	return s.Store.Put(ctx, name, content)
}

func (s slow) Remove(ctx context.Context, name string) error {
	s.wait()
	return s.Store.Remove(ctx, name)
}

func (s slow) Read(ctx context.Context, name string, offset int64, length int) ([]byte, error) {
	s.wait()
	return s.Store.Read(ctx, name, offset, length)
}

// Two members that both believe to lead, and that list different keys, never remove the last object of a data key. A reader meanwhile
// never takes an object that is being replaced for a lost one.
func TestTwoLeadersRewrap(t *testing.T) {
	r := newRotated(t)
	rings := []*crypt.Keyring{ringOf(t, r.next, r.old), ringOf(t, crypt.NewMasterKey(), r.old)}
	for seed := range uint64(20) {
		r.begin()
		synctest.Test(t, func(t *testing.T) {
			var group sync.WaitGroup
			for i, ring := range rings {
				tl := firstLine(t, slow{r.bucket, rand.New(rand.NewPCG(seed, uint64(i)))}, ring)
				group.Go(func() {
					for range 2 {
						_, _ = tl.Rewrap(t.Context(), true) // the other may remove what this one reads back
					}
				})
			}
			for i := range uint64(20) {
				tl := firstLine(t, slow{r.bucket, rand.New(rand.NewPCG(seed, 2+i))}, r.oldRing)
				if _, err := readAll(tl.Objects(), tl.join("parts/0")); err != nil {
					t.Errorf("seed %d: a reader gets %v", seed, err)
				}
			}
			group.Wait()
		})
		if err := r.read(r.oldRing); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// The writer replaces key objects that are damaged or gone. Verify reports a damaged one.
func TestKeyObjectsAreRepaired(t *testing.T) {
	r, ctx := newRotated(t), t.Context()
	tl, _ := r.begin()
	objects, err := tl.listKeyObjects(ctx)
	check(t, err)
	check(t, r.bucket.Put(ctx, objects[0].path, []byte("x")))
	problems, err := firstLine(t, r.bucket, r.oldRing).verifyKeyObjects(ctx)
	if err := errors.Join(err, r.read(r.oldRing)); err != nil || len(problems) != 1 {
		t.Fatalf("with one damaged object, verify finds %v: %v", problems, err)
	}
	for _, o := range objects[keyCopies:] {
		check(t, r.bucket.Remove(ctx, o.path))
	}
	_, err = tl.Rewrap(ctx, true)
	check(t, err)
	problems, err = firstLine(t, r.bucket, r.oldRing).verifyKeyObjects(ctx)
	if err := errors.Join(err, r.read(r.oldRing), r.read(r.inSafe)); err != nil || len(problems) != 0 {
		t.Fatalf("after the repair, verify finds %v: %v", problems, err)
	}
}

// Another cluster only adds its keys to a timeline (C9). If it has replaced them, as release 0.3.0 does, the writer puts its own back. A
// writer with a wrong key file changes nothing.
func TestKeysOfAnotherCluster(t *testing.T) {
	r, ctx := newRotated(t), t.Context()
	writer, _ := r.begin()
	path := crypttest.KeyFile(t, r.next, r.old)
	other := firstLine(t, r.bucket, crypttest.Keyring(t, path))
	for _, keys := range [][]crypt.FileKey{{r.next, r.old}, {r.next}} {
		crypttest.WriteKeys(t, path, keys...)
		_, err := other.Rewrap(ctx, false)
		check(t, errors.Join(err, r.read(r.oldRing), r.read(r.nextRing)))
	}
	for _, ref := range other.encrypted.dataKeys() {
		objects, err := other.encrypted.read(ctx, ref.id)
		check(t, err)
		onlyNext := slices.DeleteFunc(wrappingsOf(objects), func(w crypt.Wrapping) bool { return w.Master != r.next.ID() })
		check(t, other.encrypted.writeKeyObjects(ctx, ref, objects, onlyNext))
		for _, o := range objects {
			check(t, r.bucket.Remove(ctx, o.path))
		}
	}
	crypttest.WriteKeys(t, r.path, crypt.NewMasterKey())
	if changed, err := writer.Rewrap(ctx, true); changed || !IsLocked(err) || !IsLocked(r.read(r.oldRing)) {
		t.Fatalf("with a wrong file: changed %v, %v", changed, err)
	}
	crypttest.WriteKeys(t, r.path, r.old)
	_, err := writer.Rewrap(ctx, true)
	check(t, errors.Join(err, r.read(r.oldRing), r.read(r.inSafe)))
}

// partlyOpening reports whether a key other than these opens some data key of the timeline.
func partlyOpening(t *testing.T, tl *Timeline, keys []string) bool {
	dataKeys, err := tl.readKeyObjects(t.Context())
	check(t, err)
	return len(crypt.Masters(wrappingsOf(slices.Concat(dataKeys...)))) != len(keys)
}
