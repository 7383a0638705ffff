package console

import (
	"encoding/base64"
	"net/http"
	"path"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/lazy"
)

// maxShownBytes is how much of a value a page gets. The whole is a download.
const maxShownBytes = 64 << 10

// value is a version of a key as pages show it. Numbers are sent as strings, because JavaScript rounds large ones.
type value struct {
	Key      []byte `json:"key"`
	Created  string `json:"create_revision"`
	Changed  string `json:"mod_revision"`
	Version  string `json:"version"`
	Lease    string `json:"lease"`
	Size     int    `json:"size"`  // in bytes
	Value    []byte `json:"value"` // its beginning
	Revision string `json:"revision"`
	Time     int64  `json:"time,omitempty"` // of the change, in milliseconds since 1970, if the member remembers it
}

// newValue returns kv with at most so many bytes of its value.
func newValue(kv *mvccpb.KeyValue, most int, revision int64) value {
	text := func(n int64) string { return strconv.FormatInt(n, 10) }
	return value{
		Key: kv.Key, Created: text(kv.CreateRevision), Changed: text(kv.ModRevision), Version: text(kv.Version), Lease: text(kv.Lease),
		Size: len(kv.Value), Value: kv.Value[:min(len(kv.Value), most)], Revision: text(revision),
	}
}

// getKey reads a key.
func (c *Console) getKey(r *http.Request, n *session, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	if !n.acquireCallSlot(r.Context()) {
		return nil, errBusy
	}
	defer n.releaseCallSlot()
	found, err := pb.NewKVClient(c.config.Conn).Range(r.Context(), request)
	if err != nil {
		return nil, err
	}
	if len(found.Kvs) == 0 {
		return nil, &httpError{http.StatusNotFound, "There is no such key."}
	}
	return found, nil
}

// showValue answers with a version of a key and the beginning of its value.
func (c *Console) showValue(_ http.ResponseWriter, r *http.Request, n *session) (any, error) {
	var asked struct {
		Key          []byte
		Revision     int64 `json:",string"`
		Serializable bool
	}
	err := c.decodeBody(r, &asked)
	var found *pb.RangeResponse
	if err == nil {
		found, err = c.getKey(r, n, &pb.RangeRequest{Key: asked.Key, Revision: asked.Revision, Serializable: asked.Serializable})
	}
	if err != nil {
		return nil, err
	}
	shown := newValue(found.Kvs[0], maxShownBytes, found.Header.Revision)
	if at, ok := c.config.Times.MadeAt(ident.Revision(found.Kvs[0].ModRevision)); ok {
		shown.Time = at.UnixMilli()
	}
	return shown, nil
}

// downloadValue answers with a whole value, as a file that no browser displays.
func (c *Console) downloadValue(w http.ResponseWriter, r *http.Request, n *session) (any, error) {
	asked := r.URL.Query()
	key, err := base64.RawURLEncoding.DecodeString(asked.Get("key"))
	revision, notNumber := strconv.ParseInt(asked.Get("revision"), 10, 64)
	if err != nil || notNumber != nil {
		return nil, &httpError{http.StatusBadRequest, "The address of the download is incomplete. Open the key again."}
	}
	found, err := c.getKey(r, n, &pb.RangeRequest{Key: key, Revision: revision, Serializable: revision > 0}) // this member has shown that revision
	if err != nil {
		return nil, err
	}
	h := w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Disposition", `attachment; filename="`+fileName(key)+`"`)
	h.Set("Content-Length", strconv.Itoa(len(found.Kvs[0].Value)))
	_, _ = w.Write(found.Kvs[0].Value)
	return nil, nil
}

// fileName returns the last part of a key as far as every system has it in names of files.
func fileName(key []byte) string {
	name := unsafeInName().ReplaceAllString(path.Base(string(key)), "")
	if name = strings.TrimLeft(name, "."); name == "" {
		return "value"
	}
	return name[:min(len(name), 100)]
}

var unsafeInName = lazy.Regexp(`[^-_.0-9a-zA-Z]`)
