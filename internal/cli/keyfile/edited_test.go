package keyfile

import (
	"maps"
	"strings"
	"testing"
)

// A mistake in an edited dump neither empties a key nor writes another one.
func TestEditedDump(t *testing.T) {
	const first = `{"key":"L2E=","create_revision":2,"mod_revision":2,"version":1,"value":"MQ=="}`
	dump := func(entries ...string) []byte {
		return []byte(`{"header":{},"kvs":[` + strings.Join(entries, ",\n") + `]}`)
	}
	for _, test := range []struct {
		text []byte
		says string
	}{
		{dump(first, `{"key":"L2I=","mod_revision":3,"vaule":"Mg=="}`), `unknown field "vaule"`},
		{[]byte(`[{"key":"a","flags":0,"value":"MQ=="},{"key":"b","flags":0,"val":"Mg=="}]`), `unknown field "val"`},
		{dump(first, `{"key":"L2I=","value":"Mg=="}`), `line 2: an entry lacks "mod_revision"`},
		{dump(first, `{"key":"L2I=","mod_revision":3,"value":"Mg==","leese":7}`), `unknown field "leese"`},
		{dump(first, `{"key":"L2I=","mod_revision":3,"value":"Mg==","value":""}`), `duplicate`},
		{dump(first, `{"key":"L2I=","mod_revision":3,"value":"Mg==","Value":""}`), `duplicate`},
		{[]byte(`{"header":{},"kvs":[` + first + `],"kvs":[]}`), `duplicate`},
		{dump(`{"key":"L2I=","value":"Mg=="}`, first), `line 1: an entry lacks "mod_revision"`},
	} {
		if f, err := Parse(test.text); err == nil || !strings.Contains(err.Error(), test.says) {
			t.Errorf("%s: got %+v, %v", test.text, f, err)
		}
	}

	f, err := Parse(dump(first,
		`{"key":"L2I=","create_revision":3,"mod_revision":3,"version":1}`, // as etcdctl writes an empty value
		`{"key":"L2M=","mod_revision":1,"value":"Mw=="}`))
	if want := map[string]string{"/a": "1", "/b": "", "/c": "3"}; err != nil || !maps.Equal(f.Values, want) {
		t.Errorf("got %+v, %v", f, err)
	}
	f, err = Parse([]byte(`[{"LockIndex":1,"Key":"a","Flags":0,"Session":"s","CreateIndex":3,"ModifyIndex":4}]`))
	if err != nil || !maps.Equal(f.Values, map[string]string{"a": ""}) {
		t.Errorf("an answer of Consul's API without its null: got %+v, %v", f, err)
	}
}
