package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// TestDamage flips one bit in a file of a stopped member. The member must then refuse to start and
// name the file, stop with such an error when it reads the damaged part, or have all acknowledged
// data. It must never return wrong data. HOLDFAST_DAMAGE multiplies the number of samples.
func TestDamage(t *testing.T) { flipBits(t, 1) }

// flipBits damages twice this many places of each file, and every byte of a file with hardly more.
func flipBits(t *testing.T, samples int) {
	t.Parallel()
	if testing.Short() {
		t.Skip("a long test")
	}
	seed := seed.Rand(t).Uint64()
	samples *= int(servertest.FromEnv(t, "HOLDFAST_DAMAGE", 1))
	rng := rand.New(rand.NewPCG(seed, 5))
	files, l := stoppedMember(t, seed)
	outcomes := map[string]int{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		content := files[name]
		var places []int
		if len(content) <= 7*samples {
			for at := range content {
				places = append(places, at)
			}
		} else {
			for range samples {
				places = append(places, rng.IntN(len(content)))
			}
			// Files are mostly unused space, so take more samples from the used part.
			used := len(strings.TrimRight(string(content), "\x00"))
			for range samples {
				places = append(places, rng.IntN(max(used, 1)))
			}
		}
		for _, at := range places {
			broken := maps.Clone(files)
			broken[name] = slices.Clone(content)
			broken[name][at] ^= 1 << rng.IntN(8)
			sample(t, func(t *testing.T) {
				outcome, err := afterDamage(t, l, broken)
				if err != nil {
					t.Fatalf("byte %d of %s, which has %d, was flipped: %v", at, name, len(content), err)
				}
				outcomes[path.Base(path.Dir(name))+"/"+strings.TrimLeft(path.Base(name), "0123456789")+": "+outcome]++
			})
		}
	}
	for _, o := range slices.Sorted(maps.Keys(outcomes)) {
		t.Logf("%5d  %s", outcomes[o], o)
	}
}

// stoppedMember returns the files of a member that has been started and stopped several times under
// load.
func stoppedMember(t *testing.T, seed uint64) (map[string][]byte, *servertest.Ledger) {
	t.Helper()
	fs := vfs.NewMem()
	l := servertest.NewLedger(seed, 2, 15)
	for life := range 3 {
		m := start(t, settings(), inMemory(fs))
		c := testClient(t, m.ClientEndpoints()[0])
		for range 60 {
			if err := l.Step(within(t), c); err != nil {
				t.Fatalf("life %d: %v", life, err)
			}
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
	files := map[string][]byte{}
	collect(t, fs, "data", files)
	return files, l
}

func collect(t *testing.T, fs vfs.FS, dir string, files map[string][]byte) {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		name = fs.PathJoin(dir, name)
		info, err := fs.Stat(name)
		if err != nil {
			t.Fatal(err)
		}
		if info.IsDir() {
			collect(t, fs, name, files)
			continue
		}
		content := make([]byte, info.Size())
		f, err := fs.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.ReadAt(content, 0); err != nil && len(content) > 0 {
			t.Fatal(err)
		}
		_ = f.Close() // it was only read
		files[name] = content
	}
}

// disk returns a file system with these files.
func disk(t *testing.T, files map[string][]byte) vfs.FS {
	t.Helper()
	fs := vfs.NewMem()
	for name, content := range files {
		if err := fs.MkdirAll(fs.PathDir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.Write(content); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return fs
}

// afterDamage starts a member with the files and returns a description of the outcome. It returns
// an error if the outcome is not allowed.
func afterDamage(t *testing.T, l *servertest.Ledger, files map[string][]byte) (outcome string, wrong error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	m, err := membertest.Try(t, settings(), inMemory(disk(t, files)))
	if err != nil {
		return "refused to start", checkNamesFile(err, files)
	}
	defer m.Close()
	c := testClient(t, m.ClientEndpoints()[0])
	defer c.Close()
	err = l.Copy(func() {}).Verify(ctx, c)
	if err == nil {
		return "everything is right", nil
	}
	if _, wrong := errors.AsType[servertest.WrongAnswer](err); wrong {
		return "", err
	}
	// A read has failed, so the member must stop with an explanation.
	select {
	case <-m.Done():
		return "stopped when it met the damage", checkNamesFile(m.Err(), files)
	case <-ctx.Done():
		return "", fmt.Errorf("a read failed, and the member goes on: %w", err)
	}
}

// checkNamesFile checks that err names a file, or at least the directory of the store or the log.
func checkNamesFile(err error, files map[string][]byte) error {
	text := err.Error()
	for name := range files {
		if strings.Contains(text, path.Base(name)) {
			return nil
		}
	}
	if strings.Contains(text, "data/log") || strings.Contains(text, "data/store-1") {
		return nil // the engine does not always name the file
	}
	return fmt.Errorf("it was refused with no more than %q", text)
}
