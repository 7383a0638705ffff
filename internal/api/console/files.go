package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
)

// The files are served as they are in the repository.
//
//go:embed files
var files embed.FS

// asset is one file.
type asset struct {
	contentType string // its content type
	etag        string
	content     []byte
	gzipped     func() []byte
}

func newAsset(contentType string, content []byte) *asset {
	sum := sha256.Sum256(content)
	return &asset{
		contentType: contentType,
		etag:        `"` + hex.EncodeToString(sum[:12]) + `"`,
		content:     content,
		gzipped:     sync.OnceValue(func() []byte { return gzipBytes(content) }),
	}
}

// contentTypes are the content types by file extension.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".png":  "image/png",
	".svg":  "image/svg+xml",
}

// assets returns the files by their paths. Those of an unknown type are not served.
func assets() map[string]*asset {
	found := map[string]*asset{}
	entries, _ := fs.ReadDir(files, "files") // it is in the binary
	for _, e := range entries {
		content, err := files.ReadFile("files/" + e.Name())
		kind := contentTypes[path.Ext(e.Name())]
		if err != nil || kind == "" {
			continue
		}
		f := newAsset(kind, content)
		if e.Name() == "index.html" {
			found["/{$}"] = f
		} else {
			found["/console/"+e.Name()] = f
		}
	}
	return found
}

func gzipBytes(content []byte) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // the level is valid
	_, _ = w.Write(content)                               // memory does not fail
	_ = w.Close()
	return b.Bytes()
}

// ServeHTTP serves the file. Browsers ask each time whether it has changed, so that a new release shows its own pages.
func (f *asset) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Cache-Control", "no-cache")
	h.Set("ETag", f.etag)
	h.Set("Vary", "Accept-Encoding")
	if r.Header.Get("If-None-Match") == f.etag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Type", f.contentType)
	content := f.content
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		content = f.gzipped()
		h.Set("Content-Encoding", "gzip")
	}
	_, _ = w.Write(content)
}
