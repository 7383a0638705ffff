package keyfile

import (
	"bytes"
	"encoding/binary"
	"maps"
	"strings"
	"testing"
	"unicode/utf16"

	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// TestKeyFileRoundTrip: any keys and values come back exactly, from both formats, however an editor has saved the file.
func TestKeyFileRoundTrip(t *testing.T) {
	r := seed.Rand(t)
	editors := map[string]func(string) []byte{
		"unchanged":       func(s string) []byte { return []byte(s) },
		"Windows":         func(s string) []byte { return []byte("\ufeff" + strings.ReplaceAll(s, "\n", "\r\n")) },
		"trimming blanks": func(s string) []byte { return []byte(strings.ReplaceAll(s, " \n", "\n")) },
		"PowerShell": func(s string) []byte {
			b, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+s)))
			return b
		},
	}
	for i := range 1500 {
		want := map[string]string{}
		for range r.IntN(5) {
			want[servertest.AwkwardText(r)] = servertest.AwkwardText(r)
		}
		delete(want, "")
		if i%50 == 0 { // YAML needs another syntax for a long name
			want[strings.Repeat("k", 990+r.IntN(50))+servertest.AwkwardText(r)] = servertest.AwkwardText(r)
		}
		written := encode(t, want, i%3 == 0)
		for name, save := range editors {
			text, err := ReadAllText(bytes.NewReader(save(string(written))), MaxBytes)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := Parse(text); err != nil || !maps.Equal(valuesOf(got), want) {
				t.Fatalf("%s: got %+v, %v; want %q from\n%s", name, got, err, want, written)
			}
		}
	}
}

func TestKeyFileAsTyped(t *testing.T) {
	for text, want := range map[string]string{
		"prefix: /\nkeys:\n  /a: 010":                              "010",
		"prefix: /\nkeys:\n  /a: yes # on":                         "yes",
		"prefix: /\nkeys:\n  /a: ''":                               "",
		"prefix: /\nkeys:\n  /a: !!binary AAE=":                    "\x00\x01",
		"prefix: &p /\nkeys:\n  /a: *p":                            "/",
		"prefix: /\nkeys:\n  /a: b ! &c":                           "b ! &c",
		`[{"key":"/a","flags":0,"value":"Yg=="}]`:                  "b",
		`[{"key":"L2E=","mod_revision":"2","value":"Yg=="}]`:       "b",
		`[{"key":"/a","value":"Yg==","namespace":"x"}]`:            "b",
		`[{"key":"/a","flags":0,"value":""}]`:                      "",
		`[{"Key":"/a","Flags":0,"Value":null}]`:                    "",
		`[{"key":"L2E=","mod_revision":2}]`:                        "",
		`{"prefix": "/", "keys": {"\/a": 1.50}}`:                   "1.50",
		"{\t\"prefix\":\"\",\"keys\":{\"/a\":\"\\ud83d\\ude00\"}}": "😀",
	} {
		if got, err := Parse([]byte(text)); err != nil || len(valuesOf(got)) != 1 || valuesOf(got)["/a"] != want {
			t.Errorf("%s: got %+v, %v", text, got, err)
		}
	}
	for text, want := range map[string]string{
		"":                                   "it is empty",
		"prefix: /":                          "needs the fields",
		"prefix: /\nkeys:\n  /a: {base64: }": "must be a text",
		"prefix:\nkeys: {}":                  "the prefix is missing",
		"prefix: /\nkeys:\n  /a: #00ff00":    "line 3: the key \"/a\": a value must be a text",
		"prefix: /\nkeys:\n  /a: &x":         "line 3: YAML drops",
		"prefix: /\nkeys:\n  /a: &copy 2026": "line 3: YAML drops",
		"prefix: /\r\nkeys:\r\n  /é😀: ! important": "line 3: YAML drops",
		"prefix: /\rkeys: {/a: &x ! b, /b: *x}":    "line 2: YAML drops",
		"prefix: /\nkeys:\n  ! /a: b":              "line 3: YAML drops",
		`{"header":{},"count":3}`:                  "no keys",
		`[]`:                                       "no keys",
		`[1]`:                                      "a JSON number has no place",
		`[{"key":"/a"}]`:                           `needs "value"`,
		`[{"key":"/a","value":"true"}]`:            "does not decode to text",
		`[{"key":"a.","value":"","namespace":"x"},{"key":"b.","value":""}]`: `"default/default", and the first key from "default/x"`,
		`[{"key":"YQ==","value":"YQ=="}]`:                                   "an entry needs",
		`[{"key":"a","flags":0,"value":"a b"}]`:                             "must be in base64",
		"prefix: /\nkeys:":                                                  "line 2: expected names",
		"prefix: /\nkeys: {}\n/a: b":                                        "line 3: the field \"/a\" is unknown",
		"prefix: /\nkeys:\n  /a: 1\n  /a: 2":                                "line 4: the name \"/a\" is there twice",
		"prefix: /\nkeys:\n  a: 1":                                          "must begin with the prefix",
		"prefix: /\nkeys:\n  /a: {b: c}":                                    "must be a text",
		"prefix: /\nkeys:\n  /a: !secret x":                                 "line 3: YAML drops",
		"prefix: /\nkeys:\n  /a: {base64: '?'}":                             "illegal base64",
		"prefix: /\nkeys: {}\n---\nprefix: /":                               "more than one document",
		"{\"prefix\":\"/\",\n\"keys\":{\"/a\":null}}":                       "line 2: the key \"/a\"",
		"{\"prefix\":\"/\",\n\"keys\":{":                                    "line 2: unexpected end",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

func FuzzKeyFile(f *testing.F) {
	f.Add([]byte("prefix: /\nkeys:\n  /a: &x {base64: AA==}\n  /b: *x"))
	f.Add([]byte(`{"prefix":"","keys":{"a":[1]}}`))
	f.Fuzz(func(_ *testing.T, text []byte) { _, _ = Parse(text) })
}

func valuesOf(f *File) map[string]string {
	values := map[string]string{}
	for _, e := range f.Entries {
		values[e.Key] = e.Value
	}
	return values
}

// TestRepeatedKeyInAnyOrder: a key is refused the second time, whether or not the keys before it are in order.
func TestRepeatedKeyInAnyOrder(t *testing.T) {
	for _, keys := range []string{"aa", "abca", "abcc", "bacc", "baca", "bacb"} {
		f := newFile()
		for i, key := range strings.Split(keys, "") {
			if err := f.set(key, "v"); (err != nil) != (i == len(keys)-1) {
				t.Errorf("key %d of %s: %v", i, keys, err)
			}
		}
	}
}
