package keyspace

import (
	"bufio"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf16"

	"holdfast/internal/cli/cmdline"
)

// TestScriptAsSaved: the encoding and the line ends of a script do not matter. (etcdctl takes a
// byte-order mark for a part of the first condition.)
func TestScriptAsSaved(t *testing.T) {
	const script = "value(\"köy\") = \"1\"\n\nput köy \"two words\"\n\nget köy\n\n"
	want, err := readTransaction(strings.NewReader(script), 2<<20, io.Discard, io.Discard)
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
		got, err := readTransaction(strings.NewReader(saved), 2<<20, io.Discard, io.Discard)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	// Many scripts begin with an empty list of conditions.
	if got, err := readTransaction(strings.NewReader("\uFEFF\nput a b\n\n\n"), 2<<20, io.Discard, io.Discard); err != nil || len(got.compares) != 0 || len(got.success) != 1 {
		t.Errorf("%+v, %v", got, err)
	}
}

// TestTransactionIsReadWhole: no text of a script is ignored, wherever the script comes from.
func TestTransactionIsReadWhole(t *testing.T) {
	read := func(in io.Reader) error {
		_, err := readTransaction(in, 2<<20, io.Discard, io.Discard)
		return err
	}
	for script, want := range map[string]string{
		`value("c") != "{"port":80}"` + "\n\n\n\n":                 "text follows the value",
		`version("o") > "0" && value("o") = "bob"` + "\n\n\n\n":    "text follows the value",
		"version(\"s\") = \"0\"\n\n\nput s ann\n\nget s\n\n":       "line 6 comes after the transaction, whose third list ends in line 5",
		"\n\n\n" + strings.Repeat(" \n", 10_000) + "put late text": "line 10004 comes after",
	} {
		if err := read(strings.NewReader(script)); cmdline.ExitCode(err) != cmdline.ExitBadInput || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80q: got %v, want %s", script, err, want)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		for after, accepted := range map[string]bool{"": true, " \r\n\n": true, "get a\n": false} {
			pipe, writer := io.Pipe() // it stays open
			go func() {
				_, _ = io.WriteString(writer, "\nput a b\n\n\n")
				time.Sleep(pipeGrace / 2)
				_, _ = io.WriteString(writer, after)
			}()
			if err := read(pipe); (err == nil) != accepted {
				t.Errorf("with %q after the third list: %v", after, err)
			}
			writer.Close()
		}
	})
}

// endless repeats a text for ever.
type endless string

func (e endless) Read(p []byte) (int, error) {
	return copy(p, strings.Repeat(string(e), max(1, len(p)/len(e)))), nil
}

// TestEndlessInputIsRefused: put and txn stop reading when no request could carry their input.
func TestEndlessInputIsRefused(t *testing.T) {
	for _, text := range []endless{"x", "m(\"a\") = \"1\"\n"} {
		if _, err := readTransaction(text, 2<<20, io.Discard, io.Discard); !errors.Is(err, errInputTooLarge) {
			t.Errorf("txn with %q: %v", text, err)
		}
	}
	put := putFlags{lease: "0"}
	if _, _, _, err := put.options([]string{"k"}, &boundedInput{in: endless("x"), limit: 100}); !errors.Is(err, errInputTooLarge) {
		t.Errorf("put: %v", err)
	}
	if _, err := readLine(bufio.NewReader(endless("x")), maxWatchLine); err == nil {
		t.Error("watch takes an endless line")
	}
}
