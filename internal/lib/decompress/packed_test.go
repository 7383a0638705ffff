package decompress

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func gzipped(t testing.TB, content []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func zstded(t testing.TB, content []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := zstd.NewWriter(&b)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func readAll(file []byte) (content []byte, packed bool, err error) {
	r, err := NewReader(bytes.NewReader(file))
	if err != nil {
		return nil, false, err
	}
	defer r.Close()
	content, err = io.ReadAll(r)
	return content, r.Compressed(), err
}

// What is packed comes out as it went in, in one part or several, and everything else is read as it is.
func TestRead(t *testing.T) {
	for _, content := range []string{"", "x", strings.Repeat("\x00", 1000), strings.Repeat("some text ", 100_000)} {
		plain := []byte(content)
		half := len(plain) / 2
		for name, file := range map[string][]byte{
			"plain":                plain,
			"gzip":                 gzipped(t, plain),
			"gzip in two parts":    append(gzipped(t, plain[:half]), gzipped(t, plain[half:])...),
			"zstd":                 zstded(t, plain),
			"zstd in two parts":    append(zstded(t, plain[:half]), zstded(t, plain[half:])...),
			"zstd after a skipped": append([]byte{0x50, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 7, 7}, zstded(t, plain)...),
		} {
			if got, packed, err := readAll(file); err != nil || !bytes.Equal(got, plain) || packed != (name != "plain" && len(file) > 0) {
				t.Errorf("%s, %d bytes: %d come back, packed: %v, %v", name, len(plain), len(got), packed, err)
			}
		}
	}
}

// A window that would take too much memory is refused, with what to do.
func TestLargeWindow(t *testing.T) {
	const file = "\x28\xb5\x2f\xfd\x00\x90\x09\x00\x00x" // a window of 256 MiB, and one block of one byte
	if _, _, err := readAll([]byte(file)); err == nil || !strings.Contains(err.Error(), "zstd -d --long=31") {
		t.Errorf("got %v", err)
	}
}

// A packed file that was cut short or changed is damaged, and one that unpacks to more than the limit is refused.
func TestDamagedAndHuge(t *testing.T) {
	content := []byte(strings.Repeat("some text, ", 100_000))
	for name, file := range map[string][]byte{"gzip": gzipped(t, content), "zstd": zstded(t, content)} {
		for _, length := range []int{5, len(file) / 2, len(file) - 1} {
			if _, _, err := readAll(file[:length]); !errors.Is(err, ErrDamaged) {
				t.Errorf("%s, cut to %d bytes: %v", name, length, err)
			}
		}
		changed := bytes.Clone(file)
		changed[len(changed)-2] ^= 1
		if _, _, err := readAll(changed); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s, changed: %v", name, err)
		}
		for _, limit := range []int{len(content), len(content) - 1} {
			r, err := NewReader(bytes.NewReader(file))
			if err != nil {
				t.Fatal(err)
			}
			r.Limit(int64(limit))
			n, err := io.Copy(io.Discard, r)
			if n > int64(limit) || errors.Is(err, ErrTooLarge) != (limit < len(content)) {
				t.Errorf("%s, with a limit of %d: %d bytes, %v", name, limit, n, err)
			}
			r.Close()
		}
	}
}

// No file makes it panic, and what is unpacked can be read to the end or fails.
func FuzzReader(f *testing.F) {
	f.Add(gzipped(f, []byte("x")))
	f.Add(zstded(f, []byte("x")))
	f.Add([]byte{0x50, 0x2a, 0x4d, 0x18, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(_ *testing.T, file []byte) {
		r, err := NewReader(bytes.NewReader(file))
		if err != nil {
			return
		}
		defer r.Close()
		r.Limit(16 << 20)
		_, _ = io.Copy(io.Discard, r)
	})
}
