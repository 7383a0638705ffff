package keyfile

import (
	"maps"
	"strings"
	"testing"

	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

func parseWhole(text string) (*File, error) {
	root, err := parseYAML([]byte(text))
	if err != nil {
		return nil, err
	}
	return fileOf(root)
}

// inPieces reports whether a text is parsed in pieces, and fails the test if it then means something else than whole.
func inPieces(t *testing.T, text string, size int) bool {
	t.Helper()
	got := parsePieces([]byte(text), size)
	if got == nil {
		return false
	}
	want, err := parseWhole(text)
	if err != nil {
		t.Fatalf("pieces of %d bytes give %q, but the whole gives %v:\n%s", size, valuesOf(got), err, text)
	}
	if got.Prefix != want.Prefix || len(got.Entries) != len(want.Entries) || !maps.Equal(valuesOf(got), valuesOf(want)) {
		t.Fatalf("pieces of %d bytes give %q, but the whole gives %q:\n%s", size, valuesOf(got), valuesOf(want), text)
	}
	return true
}

// TestPiecesMeanTheSame: wherever the cuts fall among YAML's constructs, a file has the content that it has whole.
func TestPiecesMeanTheSame(t *testing.T) {
	heads := []string{"prefix: /\nkeys:\n", "prefix: /\r\nkeys: \r\n\r\n # why\r\n", "prefix: &p /\nkeys:\n",
		"prefix: ''\nrevision: '1\nkeys:\n", "prefix: ''\nkeys:\n", "---\nprefix: ''\nbase64Keys: {L3o=: z}\nkeys:\n"}
	lines := []string{"  /N: plain", "  /N: plain", "  /N: plain", `  "/N": "quoted"`, "  /N: 'open", "  /N: close'",
		`  /N: "open`, `  /N: close"`, "  /N: {base64:", "  AAEC}", "  /N: |", "  /N: |+", "  /N: >-", "    more", "",
		"  # comment", "# comment", "  ? /N", "  : value", "  /N:", "  - item", "  /N: &a shared", "  /N: *a", "  /N: *p",
		"  /same: twice", "  /N: ! word", "base64Keys:", "  L3Nh: encoded", "  L3Ni: encoded", "  /N: x\rbase64Keys:",
		"  /N: x\u2028revision:", "revision:", "keys:", "...", "---", `  "": cut`, `  "": |-`, " /N: less", "\t/N: tab"}
	r, pieced := seed.Rand(t), 0
	for range 8000 {
		text := heads[r.IntN(len(heads))]
		for i := range 1 + r.IntN(6) {
			line := lines[r.IntN([]int{4, len(lines)}[r.IntN(2)])]
			text += strings.Replace(line, "N", string(rune('a'+i)), 1) + "\n"
		}
		if inPieces(t, text, 1+r.IntN(20)) {
			pieced++
		}
	}
	if pieced < 400 {
		t.Errorf("only %d files were parsed in pieces", pieced)
	}
}

// TestExportIsParsedInPieces: no key or value makes an export fall back to the memory that a whole tree needs.
func TestExportIsParsedInPieces(t *testing.T) {
	r := seed.Rand(t)
	for range 200 {
		values := map[string]string{"/" + strings.Repeat("k", 2*maxSimpleKey): "long"}
		for range 20 {
			values[servertest.AwkwardText(r)] = servertest.AwkwardText(r)
		}
		delete(values, "")
		if text := string(encode(t, values, false)); !inPieces(t, text, 1+r.IntN(50)) {
			t.Fatalf("it is parsed whole:\n%s", text)
		}
	}
}
