package backups

import (
	"bytes"
	"crypto/sha256"
	"strings"
	"testing"
)

// TestTrailer: data passes only if it ends with its own checksum, however it is divided into
// pieces.
func TestTrailer(t *testing.T) {
	body := bytes.Repeat([]byte("0123456789abcdef"), 64)
	sum := sha256.Sum256(body)
	whole := append(bytes.Clone(body), sum[:]...)
	damaged := bytes.Clone(whole)
	damaged[100] ^= 1
	forged := bytes.Clone(whole)
	forged[len(forged)-1] ^= 1
	for name, c := range map[string]struct {
		bytes []byte
		want  string
	}{
		"whole":            {whole, ""},
		"damaged":          {damaged, "arrived damaged"},
		"a wrong checksum": {forged, "arrived damaged"},
		"short":            {whole[:len(whole)-1], "sha256 checksum not found [bytes: 1055]"},
		"no checksum":      {body, "sha256 checksum not found [bytes: 1024]"},
		"a cut at a page":  {whole[:512+sha256.Size], "arrived damaged"},
		"nothing":          {nil, "sha256 checksum not found [bytes: 0]"},
	} {
		for _, piece := range []int{1, 31, 32, 33, 500, 5000} {
			check := &checksumVerifier{sum: sha256.New()}
			for rest := c.bytes; len(rest) > 0; rest = rest[min(piece, len(rest)):] {
				check.add(rest[:min(piece, len(rest))])
			}
			err := check.verify()
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s in pieces of %d: %v, want %q", name, piece, err, c.want)
			}
		}
	}
}
