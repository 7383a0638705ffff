package keyspace

import (
	"io"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"
)

// TestScriptAsSaved: the encoding and the line ends of a script do not matter. (etcdctl takes a
// byte-order mark for a part of the first condition.)
func TestScriptAsSaved(t *testing.T) {
	const script = "value(\"köy\") = \"1\"\n\nput köy \"two words\"\n\nget köy\n\n"
	want, err := readTransaction(strings.NewReader(script), io.Discard, io.Discard)
	if err != nil || len(want.compares) != 1 || len(want.success) != 1 || len(want.failure) != 1 {
		t.Fatalf("%+v, %v", want, err)
	}
	wide := ""
	for _, unit := range utf16.Encode([]rune(strings.ReplaceAll(script, "\n", "\r\n"))) {
		wide += string([]byte{byte(unit), byte(unit >> 8)})
	}
	for name, saved := range map[string]string{
		"a byte-order mark": "\uFEFF" + script,
		"CR LF":             strings.ReplaceAll(script, "\n", "\r\n"),
		"UTF-16":            "\xFF\xFE" + wide,
	} {
		got, err := readTransaction(strings.NewReader(saved), io.Discard, io.Discard)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	// Many scripts begin with an empty list of conditions.
	if got, err := readTransaction(strings.NewReader("\uFEFF\nput a b\n\n\n"), io.Discard, io.Discard); err != nil || len(got.compares) != 0 || len(got.success) != 1 {
		t.Errorf("%+v, %v", got, err)
	}
}
