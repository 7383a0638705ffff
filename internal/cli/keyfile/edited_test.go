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
		{dump(first, `{"key":"L2I=","mod_revision":3,"lease":"soon"}`), `"lease" must be a number`},
		// The first entry decides the format, and no entry may have a field of the other.
		{dump(first, `{"key":"L2I=","mod_revision":3,"flags":0}`), `line 2: unknown field "flags"`},
		{[]byte(`[` + first + `,{"key":"b","flags":0,"value":"Mg=="}]`), `unknown field "flags"`},
		{[]byte(`[{"key":"b","flags":0,"value":"Mg=="},` + first + `]`), `unknown field "create_revision"`},
		{[]byte(`[{"key":"b","flags":0,"value":"Mg==","lease":7}]`), `unknown field "lease"`},
		{[]byte(`[{"Key":"leader","Flags":0,"Value":"Mg==","Session":"s"}]`), `the key "leader": a session holds it`},
	} {
		if f, err := Parse(test.text); err == nil || !strings.Contains(err.Error(), test.says) {
			t.Errorf("%s: got %+v, %v", test.text, f, err)
		}
	}

	f, err := Parse(dump(first,
		`{"key":"L2I=","create_revision":3,"mod_revision":3,"version":1}`, // as etcdctl writes an empty value
		`{"key":"L2M=","mod_revision":1,"value":"Mw=="}`))
	if want := map[string]string{"/a": "1", "/b": "", "/c": "3"}; err != nil || !maps.Equal(valuesOf(f), want) {
		t.Errorf("got %+v, %v", f, err)
	}
	f, err = Parse([]byte(`[{"LockIndex":1,"Key":"a","Flags":0,"CreateIndex":3,"ModifyIndex":4}]`))
	if err != nil || !maps.Equal(valuesOf(f), map[string]string{"a": ""}) {
		t.Errorf("an answer of Consul's API without its null: got %+v, %v", f, err)
	}
}

// No key of a dump is left out because it stands beside the list.
func TestFieldsAroundTheList(t *testing.T) {
	lists := strings.NewReplacer("A", `[{"key":"L2E=","mod_revision":2,"value":"MQ=="}]`,
		"B", `[{"key":"L2I=","mod_revision":3,"value":"Mg=="}]`)
	for text, says := range map[string]string{
		`{"header":{},"kvs":A,"Kvs":B}`:                     `duplicate`,
		`{"header":{},"prev_kvs":A,"count":2,"kvs":B}`:      `"kvs" is a second list`,
		`{"header":{},"kvs":A,"more":B}`:                    `a JSON list has no place at "/more"`,
		`{"header":{},"more":{"key":"L2I="},"kvs":A}`:       `a JSON object has no place at "/more"`,
		`{"header":{"revision":2,"kvs":B},"kvs":A}`:         `"kvs" has no place in "header"`,
		`{"header":{"key":"L2I=","value":"Mg=="},"kvs":A}`:  `"key" has no place in "header"`,
		`{"header":{"mine":B},"kvs":A}`:                     `"key" has no place in "header"`,
		`{"header":{"/b":"2"},"kvs":A}`:                     `"/b" has no place in "header"`,
		`{"header":{},"kvs":A,"kvs2":B}`:                    `unknown field "kvs2"`,
		`{"header":{},"old":{"kvs":B},"kvs":A}`:             `unknown field "old"`,
		`{"header":{},"kvs":A,"key":"L2I=","value":"Mg=="}`: `unknown field "key"`,
		`{"header":{},"kvs":A,"keys":{"/b":"2"}}`:           `unknown field "keys"`,
		`{"header":{},"kvs":A,"prev_kvs":{"key":"L2I="}}`:   `"prev_kvs" must be a list`,
		`{"header":{},"header":{},"kvs":A}`:                 `duplicate object member name "header"`,
		`{"header":{},"kvs":null}`:                          `no keys`,
	} {
		if f, err := Parse([]byte(lists.Replace(text))); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: got %+v, %v", text, f, err)
		}
	}
	for _, text := range []string{
		`{"header":{"revision":2},"kvs":A,"more":false,"count":1}`,
		`{"count":"1","header":{"revision":"2"},"kvs":A}`, // sorted, with the numbers of the gateway
		`{"header":{"of_a_later_etcd":1},"kvs":A}`,
		`{"header":{"later":{"role":"key","zones":["key",{"id":1}]}},"kvs":A}`,
		`{"Header":{},"Kvs":A,"More":false,"Count":1}`,
		`{"header":{},"deleted":1,"prev_kvs":A}`,
		`{"header":{},"deleted":"1","prevKvs":A}`,
	} {
		f, err := Parse([]byte(lists.Replace(text)))
		if err != nil || !maps.Equal(valuesOf(f), map[string]string{"/a": "1"}) {
			t.Errorf("%s: got %+v, %v", text, f, err)
		}
	}
}
