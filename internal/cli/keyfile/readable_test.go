package keyfile

import (
	"strings"
	"testing"
)

// A dump of etcdctl that somebody has made readable is not decoded again, although its texts are valid base64.
func TestReadableDump(t *testing.T) {
	const readable = `{"key":"/app/key","mod_revision":2,"value":"true"}`
	_, err := Parse([]byte(`{"header":{},"kvs":[` + readable + `]}`))
	if err == nil || !strings.Contains(err.Error(), "decoded already") {
		t.Errorf("got %v", err)
	}
	_, err = Parse([]byte(`{"header":{},"kvs":[{"key":"/app/tier","mod_revision":2,"value":"true"}]}`))
	if err == nil || !strings.Contains(err.Error(), `the key "/app/tier": it is not in base64: load the file as`) {
		t.Errorf("a key that is no base64: %v", err)
	}
	_, err = Parse([]byte(`{"header":{},"kvs":[{"key":"/db/host","mod_revision":2,"value":"db.local"}]}`))
	if err == nil || !strings.Contains(err.Error(), `the key "/db/host": its value must be in base64`) {
		t.Errorf("a value that is no base64: %v", err)
	}
	f, err := Parse([]byte(`{"header":{},"kvs":[` + readable + `,{"key":"/wA=","mod_revision":3,"value":"Yg=="}]}`))
	if err != nil || valuesOf(f)["\xff\x00"] != "b" {
		t.Errorf("a dump with binary keys: %+v, %v", f, err)
	}
}
