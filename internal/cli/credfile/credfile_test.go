package credfile

import (
	"encoding/base64"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"holdfast/internal/testkit/servertest"
)

// hosted has the fields that the hosted service documents.
const hosted = `{
  "connection": {
    "cli": {"type": "cli"},
    "grpc": {
      "authentication": {"method": "direct", "password": "hush", "username": "ada"},
      "certificate": {"certificate_base64": "CA", "name": "x"},
      "composed": ["https://ada:hush@db.example:31190"],
      "hosts": [{"hostname": "db.example", "port": 31190}],
      "path": "",
      "scheme": "https",
      "type": "uri"
    }
  }
}`

// TestRead: each way to save a file gives the same result, and each mistake an error without the password.
func TestRead(t *testing.T) {
	ca := servertest.NewAuthority(t).PEM
	encoded := base64.StdEncoding.EncodeToString(ca)
	with := func(pairs ...string) string {
		return strings.Replace(strings.NewReplacer(pairs...).Replace(hosted), `"CA"`, `"`+encoded+`"`, 1)
	}
	inUTF16 := []byte{0xFF, 0xFE}
	for _, unit := range utf16.Encode([]rune(with())) {
		inUTF16 = append(inUTF16, byte(unit), byte(unit>>8))
	}
	read := func(text string) (*File, error) {
		return Read(servertest.WriteFile(t, t.TempDir(), "ada.json", []byte(text)))
	}
	want := &File{Addresses: []string{"db.example:31190"}, TLS: true, CA: ca, User: "ada", Password: "hush"}
	for name, text := range map[string]string{
		"as it is":       with(),
		"Notepad":        "\ufeff" + with("\n", "\r\n"),
		"PowerShell":     string(inUTF16),
		"quoted port":    with(`: 31190`, `: "31190"`),
		"no scheme":      with(`"scheme": "https",`, ""),
		"wrapped base64": with(`"CA"`, `"`+encoded[:76]+`\n`+strings.TrimRight(encoded[76:], "=")+`"`),
	} {
		if got, err := read(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
	if got, err := read(with(`"hush"`, `"$PASSWORD"`)); err != nil || got.Password != "" {
		t.Errorf("a hidden password: got %+v, %v", got, err)
	}
	const host = `{"hostname": "db.example", "port": 31190}`
	for _, c := range []struct{ text, says string }{
		{" \n", "it is empty"},
		{with(`"`, `'`), "line 2 is not JSON"},
		{with(`"hush"`, `hush`), "line 5 is not JSON"},
		{with()[:60], "is not JSON"},
		{with() + with(), "is not JSON"},
		{"[]", "one JSON object"},
		{"{}", "hosts must list 1 to 100 hosts, and has 0"},
		{with(host, strings.Repeat(host+",", 100)+host), "and has 101"},
		{with() + strings.Repeat(" ", maxBytes), "larger than 1 MiB"},
		{with(`"hush"`, `1234`), "authentication.password cannot be a JSON number"},
		{with(`"ada"`, `""`), "no username"},
		{with(`"db.example"`, `"https://ada:hush@db.example"`), "hosts[0].hostname must be"},
		{with(`: 31190`, `: 65536`), "hosts[0].port must be"},
		{with(`, "port": 31190`, ``), "hosts[0].port must be"},
		{with(`"CA"`, `"-----BEGIN"`), "is not base64"},
		{with(`"CA"`, `"aGVsbG8K"`), "holds no certificate"},
		{with(`"https"`, `"grpc"`), "must be https or http"},
		{with(`"https"`, `"http"`), "its scheme is http"},
	} {
		_, err := read(c.text)
		if err == nil || !strings.Contains(err.Error(), c.says) || !strings.Contains(err.Error(), "ada.json") {
			t.Errorf("want %q, got %v", c.says, err)
		} else if strings.Contains(err.Error(), "hush") {
			t.Errorf("the error has the password: %v", err)
		}
	}
}

// FuzzParse: no text causes a panic, and whatever is accepted stays the same when it is written and read again.
func FuzzParse(f *testing.F) {
	f.Add(strings.Replace(hosted, `"CA"`, `""`, 1))
	f.Add(`{"connection": {"grpc": {"scheme": "http", "hosts": [{"hostname": "::1", "port": "01"}]}},
		"tenant": {"prefix": "/a/"}}`)
	f.Fuzz(func(t *testing.T, text string) {
		first, err := parse([]byte(text))
		if err != nil {
			return
		}
		written, err := first.Encode()
		if err != nil {
			t.Fatal(err)
		}
		if second, err := parse(written); err != nil || !reflect.DeepEqual(first, second) {
			t.Errorf("%+v became %+v, %v", first, second, err)
		}
	})
}
