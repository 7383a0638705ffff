package archiver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/crypt/crypttest"
	"holdfast/internal/lib/ident"
)

// recording is an object store that keeps everything that was ever written to it, with the names.
type recording struct {
	objstore.Store
	mu      sync.Mutex
	written []byte
	changes int
	dieAt   int // the number of the first change that fails; 0 for none
}

func (r *recording) note(name string, content []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.changes++; r.dieAt > 0 && r.changes >= r.dieAt {
		return errRefused
	}
	r.written = append(append(r.written, name...), content...)
	return nil
}

func (r *recording) Put(ctx context.Context, name string, content []byte) error {
	if err := r.note(name, content); err != nil {
		return err
	}
	return r.Store.Put(ctx, name, content)
}

func (r *recording) Remove(ctx context.Context, name string) error {
	if err := r.note(name, nil); err != nil {
		return err
	}
	return r.Store.Remove(ctx, name)
}

func (r *recording) Create(ctx context.Context, name string) (objstore.Upload, error) {
	u, err := r.Store.Create(ctx, name)
	return recordedUpload{u, r, name}, err
}

type recordedUpload struct {
	objstore.Upload
	store *recording
	name  string
}

func (u recordedUpload) Write(b []byte) (int, error) {
	if err := u.store.note(u.name, b); err != nil {
		return 0, err
	}
	return u.Upload.Write(b)
}

func (r *recording) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changes
}

func (r *recording) has(text string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return bytes.Contains(r.written, []byte(text))
}

// vault is one member whose archiver is started with changing keys.
type vault struct {
	*fixture
	bucket *recording
	spool  objstore.Store
	states map[ident.Revision]string
}

func newVault(t *testing.T) *vault {
	_, seats := nodetest.StartCluster(t, 1, defaultTicks)
	<-seats[0].Ready()
	disk := vfs.NewMem()
	v := &vault{fixture: &fixture{t: t, seat: seats[0], disk: disk, stop: func() {}}, bucket: &recording{Store: objstore.Directory(disk, "a")},
		spool: objstore.Directory(vfs.NewMem(), "spool"), states: map[ident.Revision]string{}}
	t.Cleanup(func() { v.stop() })
	return v
}

func (v *vault) restart(ring *crypt.Keyring, changes ...func(*Config)) {
	v.stop()
	v.fixture = begin(v.t, v.seat, v.disk, append([]func(*Config){func(c *Config) {
		c.ObjectStore, c.Keyring, c.Spool, c.SpoolBytes, c.BootID = v.bucket, ring, v.spool, 1<<20, uint64(time.Now().UnixNano())
	}}, changes...)...)
}

// write puts a key that names itself, compacts the history, and notes the state.
func (v *vault) write(key string) {
	v.put(key, 0)
	at := v.seat.KV().Revision()
	v.compact(at)
	m := v.seat.Replica.Machine()
	v.states[at] = holdings(v.t, m.KV(), m.Leases(), m.Auth())
}

// checkStates restores all noted states from a timeline that ring opens.
func (v *vault) checkStates(folder string, ring *crypt.Keyring) {
	v.t.Helper()
	timelines, err := archive.Timelines(context.Background(), v.bucket, archive.NewKeys(ring))
	check(v.t, err)
	timeline := timelines[slices.IndexFunc(timelines, func(l archive.Timeline) bool { return l.Folder == folder })]
	for _, at := range slices.Sorted(maps.Keys(v.states)) {
		plan, err := timeline.Find(context.Background(), archive.RecoveryTarget{Revision: at})
		check(v.t, err)
		if got := v.bring(plan, "restored"); got != v.states[at] {
			v.t.Errorf("revision %d was\n%s, restored is\n%s", at, v.states[at], got)
		}
	}
}

func (v *vault) expectFailure(text string) {
	v.t.Helper()
	if got := v.archiver.Report().Failure; !strings.Contains(got, text) || text == "" && got != "" || strings.Contains(got, "damage") {
		v.t.Fatalf("the report says %q, want %q", got, text)
	}
}

// A plain archive becomes an encrypted one, is led by members with no key and with a wrong one, and becomes plain again in another
// place. No secret reaches the bucket from the first start with a key on, and no change is lost (T8).
func TestEncryptionOnAndOff(t *testing.T) {
	key := crypt.NewMasterKey()
	ring, wrong := crypttest.Keyring(t, crypttest.KeyFile(t, key)), crypttest.Keyring(t)
	synctest.Test(t, func(t *testing.T) {
		v := newVault(t)
		v.restart(nil)
		v.put("public-name", 0)
		plain := v.archived().Timeline.Folder
		v.stop()
		pass(time.Second) // a restore chooses between the timelines by their times
		v.restart(ring)
		v.archived()
		v.write("secret-first")
		encrypted := v.archived().Timeline
		all, err := archive.Summarize(context.Background(), v.bucket, encrypted.Keys)
		check(t, err)
		if last, err := archive.Choose(all, "", archive.RecoveryTarget{}); err != nil || len(all) != 2 || !last.Timeline.Encrypted() || last.Parent != plain {
			t.Fatalf("of the lines %v a restore takes %v: %v", all, last, err)
		}
		for what, other := range map[string]*crypt.Keyring{"missing": nil, "wrong": wrong} {
			v.stop()
			before := v.bucket.count()
			v.restart(other)
			v.write("secret-key-" + what) // the compaction waits until the spool has it
			pass(time.Minute)
			v.expectFailure("the encryption key is " + what + ": the data needs " + string(key.ID()))
			e, err := v.archiver.Encryption(context.Background())
			if err != nil || len(e.Lines) != 2 || currentFolder(e) != "" || v.bucket.count() != before {
				t.Fatalf("a member whose key is %s has made %d changes, and says %+v: %v", what, v.bucket.count()-before, e, err)
			}
		}
		v.restart(ring)
		v.write("secret-last")
		v.archived()
		pass(time.Minute)
		v.expectFailure("")
		v.checkStates(encrypted.Folder, ring)
		if e, err := v.archiver.Encryption(context.Background()); err != nil || currentFolder(e) != encrypted.Folder || len(e.Lines) != 2 {
			t.Errorf("the member says %+v: %v", e, err)
		}
		if record, _, err := v.archiver.readLocal(recordKey); err != nil || record[0] != encryptedRecord {
			t.Errorf("an older release would understand the record %q: %v", record, err)
		}
		if !v.bucket.has("public-name") || v.bucket.has("secret") {
			t.Errorf("the bucket has seen the plain key: %v, and a secret: %v", v.bucket.has("public-name"), v.bucket.has("secret"))
		}

		v.stop()
		v.disk = vfs.NewMem()
		v.bucket, v.states = &recording{Store: objstore.Directory(v.disk, "a")}, map[ident.Revision]string{}
		v.restart(nil, func(c *Config) { c.Location = "elsewhere" })
		v.archived()
		v.write("public-again")
		v.checkStates(v.archived().Timeline.Folder, nil)
		v.stop()
	})
}

// What a member without a key has spooled for a plain timeline never reaches that timeline once an encrypted one exists. With the key it goes
// to the encrypted timeline.
func TestPlainSpoolAfterSwitch(t *testing.T) {
	ring := crypttest.Keyring(t)
	synctest.Test(t, func(t *testing.T) {
		v := newVault(t)
		v.restart(nil)
		v.archived()
		away := &unreliable{Store: v.bucket}
		away.away.Store(true)
		v.restart(nil, func(c *Config) { c.ObjectStore = away })
		v.write("secret-spooled")
		v.restart(ring, func(c *Config) { c.Spool = nil }) // stands for another member
		v.archived()
		v.restart(nil)
		pass(time.Minute)
		v.expectFailure("the encryption key is missing")
		v.restart(ring)
		pass(time.Minute)
		v.expectFailure("")
		files, err := v.archiver.Timeline().Files(context.Background())
		check(t, err)
		spooled := slices.ContainsFunc(files, func(f archive.File) bool { return f.Level != archive.BaseBackup && f.Start.Revision == 1 })
		var left int64
		err = v.archiver.eachSpooled(t.Context(), func(_ *archive.Timeline, files []archive.File) error {
			left += archive.TotalSize(files)
			return nil
		})
		if err != nil || left > 0 || !spooled || v.bucket.has("secret") {
			t.Errorf("%d bytes are left in the spool (%v), the line has them: %v, the bucket has seen the secret: %v", left, err, spooled, v.bucket.has("secret"))
		}
		v.stop()
	})
}

// The writer of a plain timeline stops when another member has begun an encrypted one, although it has never noticed that it did not lead.
func TestPlainWriterStops(t *testing.T) {
	ring := crypttest.Keyring(t)
	synctest.Test(t, func(t *testing.T) {
		v := newVault(t)
		v.restart(nil)
		v.archived()
		other := archive.Timeline{ObjectStore: v.bucket, Folder: archive.TimelineFolder(1), Keys: archive.NewKeys(ring)}
		check(t, errors.Join(v.bucket.Put(context.Background(), other.Folder+"/about", nil), other.Encrypt(context.Background())))
		pass(archive.ProgressInterval + 15*time.Second)
		v.put("secret", 0)
		pass(5 * time.Second)
		if v.expectFailure("the encryption key is missing"); v.bucket.has("secret") {
			t.Error("the bucket has seen the secret")
		}
		v.stop()
	})
}

// The member is killed at each write with which an encrypted timeline begins. After its restart, a restore finds the last state.
func TestKillWhileEncryptionBegins(t *testing.T) {
	ring := crypttest.Keyring(t)
	const writes = 8 // about, two key objects, origin, the base backup in pieces, and progress
	for kill := 1; kill <= writes; kill++ {
		if testing.Short() && kill%4 != 2 {
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			v := newVault(t)
			v.restart(nil)
			v.archived()
			v.stop()
			pass(time.Second)
			v.put("secret", 0)
			v.bucket.changes, v.bucket.dieAt = 0, kill
			v.restart(ring)
			pass(time.Second)
			v.stop()
			v.bucket.dieAt = 0
			pass(time.Second)
			v.restart(ring)
			v.archived()
			v.write("secret-later")
			v.archived()
			all, err := archive.Summarize(context.Background(), v.bucket, archive.NewKeys(ring))
			check(t, err)
			last, err := archive.Choose(all, "", archive.RecoveryTarget{})
			if err != nil || !last.Timeline.Encrypted() || v.bucket.has("secret") {
				t.Fatalf("killed at write %d: of the lines %v a restore takes %v: %v", kill, all, last, err)
			}
			v.checkStates(last.Timeline.Folder, ring)
			v.stop()
		})
	}
}

// The leader follows a rotation within seconds, and adds the new key to the timeline before its own (C9). The earliest state is then restored with only the new key,
// and with only the recovery key. A timeline that was left behind with a forgotten key does not stop the leader.
func TestLeaderRotates(t *testing.T) {
	old, next := crypt.NewMasterKey(), crypt.NewMasterKey()
	private, public := crypt.NewRecoveryKey()
	path := crypttest.KeyFile(t, old)
	ring, err := crypt.Open([]string{path}, []string{crypttest.KeyFile(t, public)})
	check(t, err)
	onlyNext, inSafe := crypttest.Keyring(t, crypttest.KeyFile(t, next)), crypttest.Keyring(t, crypttest.KeyFile(t, private))
	synctest.Test(t, func(t *testing.T) {
		v := newVault(t)
		v.restart(ring)
		v.archived()
		v.write("early")
		first := v.archived().Timeline.Folder
		v.stop()
		pass(time.Second)
		check(t, AbandonTimeline(v.seat.Store))
		v.restart(ring)
		pass(5 * time.Second)
		for _, keys := range [][]crypt.FileKey{{next, old}, {next}} {
			crypttest.WriteKeys(t, path, keys...)
			for i := range 3 {
				v.put(fmt.Sprint("meanwhile", i), 0)
				pass(time.Second)
			}
			want := []crypt.MasterID{private.ID()}
			for _, k := range keys {
				want = append(want, k.ID())
			}
			slices.Sort(want)
			timelines, err := archive.ListEncryption(context.Background(), v.bucket)
			wrong := func(l *holdfastpb.LineKeys) bool {
				return l.Folder == first && len(l.Keys) != 3 || l.Folder != first && fmt.Sprint(l.Keys) != fmt.Sprint(want)
			}
			if err != nil || len(timelines) != 2 || slices.ContainsFunc(timelines, wrong) {
				t.Fatalf("with the keys %v, the lines have %+v: %v", want, timelines, err)
			}
		}
		v.checkStates(first, onlyNext)
		v.checkStates(first, inSafe)
		clear(v.states)
		v.write("late")
		second := v.archiver.Timeline().Folder
		v.stop()

		timelines, err := archive.Timelines(context.Background(), v.bucket, archive.NewKeys(ring))
		check(t, err)
		forgotten := &timelines[slices.IndexFunc(timelines, func(l archive.Timeline) bool { return l.Folder == first })]
		check(t, forgotten.Unlock(context.Background()))
		crypttest.WriteKeys(t, path, old, next)
		_, err = forgotten.Rewrap(context.Background(), true)
		crypttest.WriteKeys(t, path, old)
		_, again := forgotten.Rewrap(context.Background(), true)
		check(t, errors.Join(err, again))
		v.restart(onlyNext)
		v.write("last")
		pass(time.Minute)
		v.expectFailure("")
		v.checkStates(second, onlyNext)
		v.checkStates(second, inSafe)
		v.stop()
	})
}

// A follower with a key hides its timeline from older releases at once, although it has seen no encrypted timeline yet. After a downgrade it would
// otherwise spool plain files for that timeline.
func TestFollowerHidesPlainLine(t *testing.T) {
	ring := crypttest.Keyring(t)
	synctest.Test(t, func(t *testing.T) {
		v := newVault(t)
		v.restart(nil)
		v.archived()
		v.restart(ring, func(c *Config) { c.Node = following{c.Node} })
		pass(time.Second)
		if record, _, err := v.archiver.readLocal(recordKey); err != nil || record[0] != encryptedRecord {
			t.Errorf("an older release would understand the record %q: %v", record, err)
		}
	})
}

// following is a member that never leads.
type following struct{ Node }

func (following) ClusterTime() (uint64, bool) { return 0, false }

// currentFolder returns the folder of the timeline that a member names as its cluster's, or "".
func currentFolder(r *holdfastpb.ArchiveKeysResponse) string {
	if i := slices.IndexFunc(r.Lines, (*holdfastpb.LineKeys).GetCurrent); i >= 0 {
		return r.Lines[i].Folder
	}
	return ""
}
