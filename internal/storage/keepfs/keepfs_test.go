package keepfs

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"holdfast/internal/storage/pinfs"
	"holdfast/internal/testkit/seed"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T, maxOpen int) (*FS, string) {
	disk := pinfs.New()
	t.Cleanup(disk.Close)
	fs, dir := New(disk, zap.NewNop(), maxOpen), t.TempDir()
	must(t, disk.Pin(dir))
	fs.Keep(dir)
	t.Cleanup(func() { fs.Forget("") })
	return fs, dir
}

// K1, K2: whatever another program deletes, the directory ends as a model without deletions says.
func TestModel(t *testing.T) {
	fs, dir := start(t, 100)
	r := seed.Rand(t)
	var files [4]struct {
		vfs.File
		name, content string
	}
	for i := range 300 {
		f, name := &files[r.IntN(len(files))], filepath.Join(dir, fmt.Sprint(i, []string{".sst", ".blob"}[i%2]))
		var err error
		switch step := r.IntN(8); {
		case f.File == nil:
			f.name, f.content = name, ""
			f.File, err = fs.Create(name, "")
		case step == 0:
			must(t, f.Close())
			f.File, err = nil, fs.Remove(f.name)
		case step == 1:
			err = fs.Rename(f.name, name)
			f.name = name
		case step == 2:
			_ = os.Remove(f.name) // it may be deleted already
			if r.IntN(2) == 0 {   // a copy of the size that a preallocated file has
				err = os.WriteFile(f.name, make([]byte, len(f.content)), 0o600)
			}
		case step == 3:
			must(t, fs.Check())
			names, _ := fs.List(dir)
			surplus := len(names)
			for _, f := range files {
				if f.File == nil {
					continue
				}
				surplus--
				if got, err := os.ReadFile(f.name); err != nil || string(got) != f.content {
					t.Fatalf("%s has %q, %v; want %q", f.name, got, err, f.content)
				}
			}
			if surplus != 0 {
				t.Fatalf("a file has come back: %q", names)
			}
		default:
			_, err = fmt.Fprint(f, i)
			f.content += fmt.Sprint(i)
		}
		must(t, err)
	}
}

// K3 to K5: what cannot be written back stops the log.
func TestLosses(t *testing.T) {
	const segment = "0000000000000001.log"
	for name, lose := range map[string]func(dir string){
		"truncated":     func(dir string) { must(t, os.Truncate(dir+"/"+segment, 1)) },
		"not held open": func(dir string) { must(t, os.Remove(dir+"/1.sst")) },
		"copy fails": func(dir string) {
			must(t, os.MkdirAll(dir+"/"+tmpName+"/x", 0o700))
			must(t, os.Remove(dir+"/"+segment))
		},
		"replaced": func(dir string) {
			must(t, os.Rename(dir, dir+"-old"))
			must(t, os.Mkdir(dir, 0o700))
		},
	} {
		fs, dir := start(t, 0)
		must(t, os.WriteFile(dir+"/"+segment, []byte("entries"), 0o600))
		must(t, fs.Link(dir+"/"+segment, dir+"/1.sst"))
		log, err := fs.OpenReadWrite(dir+"/"+segment, "")
		must(t, err)
		lose(dir)
		failure := fs.Check()
		if _, err := log.WriteAt([]byte("x"), 0); failure == nil || err == nil {
			t.Errorf("%s: the check gave %v, and a write %v", name, failure, err)
		}
		if _, err := os.Stat(dir + "/" + segment); os.IsNotExist(err) != (name == "replaced") {
			t.Errorf("%s: the segment: %v", name, err)
		}
		must(t, log.Close())
	}
}

// fullDisk creates no file until a time.
type fullDisk struct {
	vfs.FS
	until time.Time
}

func (d fullDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if time.Now().Before(d.until) {
		return nil, syscall.ENOSPC
	}
	return d.FS.Create(name, category)
}

// A deleted file comes back as soon as the store looks for it, even if that must wait for room on the disk.
func TestStatOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, dir := start(t, 100)
		name, freed := filepath.Join(dir, "1.blob"), time.Now().Add(time.Minute)
		must(t, os.WriteFile(name, []byte("value"), 0o600))
		fs.Keep(dir)
		fs.FS = fullDisk{fs.FS, freed}
		must(t, os.Remove(name))
		if info, err := fs.Stat(name); err != nil || info.Size() != 5 || time.Now().Before(freed) {
			t.Errorf("at %v: %v, %v", time.Now(), info, err)
		}
		must(t, fs.Check())
	})
}
