package keyfile

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	oldyaml "sigs.k8s.io/yaml"
)

func sourceOf(values map[string]string) Source {
	return func(visit func(key, value []byte) error) error {
		for _, key := range slices.Sorted(maps.Keys(values)) {
			if err := visit([]byte(key), []byte(values[key])); err != nil {
				return err
			}
		}
		return nil
	}
}

func encode(t *testing.T, values map[string]string, asJSON bool) []byte {
	t.Helper()
	var out bytes.Buffer
	if err := Encode(&out, asJSON, "", 7, sourceOf(values)); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// TestCutExportIsRefused: a file that has lost any part of its content is refused, even if a value is itself an export.
func TestCutExportIsRefused(t *testing.T) {
	values := map[string]string{"/a": "postgres://db", "/b": "two\nlines\n", "/c": "\x00", "/z": "x", "/\xff": "y"}
	values["/inner"] = string(encode(t, values, false))
	for _, asJSON := range []bool{false, true} {
		whole := bytes.TrimSpace(encode(t, values, asJSON))
		for n := range len(whole) {
			if f, err := Parse(whole[:n]); err == nil {
				t.Fatalf("got %q from\n%s", valuesOf(f), whole[:n])
			}
		}
	}
	whole := string(encode(t, map[string]string{"/a": "b"}, false))
	for edited, keys := range map[string]int{
		whole + "  /c: d\n":     2,
		"---\n# ours\n" + whole: 1,
	} {
		if f, err := Parse([]byte(edited)); err != nil || len(valuesOf(f)) != keys {
			t.Errorf("got %+v, %v from\n%s", f, err, edited)
		}
	}
	if _, err := Parse([]byte("---\n# ours\n" + strings.TrimSuffix(whole, endMarker+"\n"))); !errors.Is(err, ErrCutShort) {
		t.Errorf("a comment before the announcement hides the cut: %v", err)
	}
}

// TestExportIsTextForEveryParser: nothing that YAML 1.1 or 1.2 takes for another type is written without quotes.
func TestExportIsTextForEveryParser(t *testing.T) {
	values := map[string]string{}
	for text := range strings.FieldsSeq("NO on Off y N yEs TRUE null Null ~ = << 22:22 1:2:3.5 010 0o7 0x1F " +
		"0b1 1_000 1e3 +1 -1 .5 .inf .NaN 2026-01-31 2026-01-31T17:00:05Z :symbol 1,000") {
		values[text] = text
		if file := encode(t, map[string]string{text: text}, false); !bytes.Contains(file, []byte(`"`+text+`": "`+text+`"`)) {
			t.Errorf("%s has no quotes in\n%s", text, file)
		}
	}
	passed, err := oldyaml.YAMLToJSON(encode(t, values, false))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Parse(passed); err != nil || !maps.Equal(valuesOf(got), values) {
		t.Errorf("after a parser of YAML 1.1: %+v, %v", got, err)
	}
}

func TestExportFormat(t *testing.T) {
	values := map[string]string{"/a": "blue sky", "/b": "one\n\ntwo\n", "/c": `{"it's":1}`, "/d": "\x00", "\xff": ""}
	const want = `# Without the line "# end of export", this file is incomplete.
prefix: ""
revision: 7
keys:
  /a: blue sky
  /b: |
    one

    two
  /c: '{"it''s":1}'
  /d:
    base64: AA==
base64Keys:
  /w==: ""
# end of export
`
	if got := encode(t, values, false); string(got) != want {
		t.Errorf("got\n%s", got)
	}
	large := map[string]string{"/a": strings.Repeat("x", MaxBytes)}
	if err := Encode(io.Discard, false, "", 7, sourceOf(large)); !errors.Is(err, ErrTooLarge) {
		t.Errorf("a file that load would refuse: %v", err)
	}
}

func TestReadCompressed(t *testing.T) {
	// The word is where a tar archive has its magic.
	text := "prefix: /\nkeys:\n  /a: "
	text += strings.Repeat("x", 256-len(text)) + "mustard\n"
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	if _, err := io.WriteString(w, text); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	for _, file := range []string{text, packed.String()} {
		if f, err := Read(strings.NewReader(file)); err != nil || !strings.HasSuffix(valuesOf(f)["/a"], "mustard") {
			t.Errorf("got %+v, %v", f, err)
		}
	}
	for file, want := range map[string]string{packed.String()[:packed.Len()-3]: "to the end", "BZh9\x8c": "unpack it first"} {
		if _, err := Read(strings.NewReader(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
