package config

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"
)

// spellings are YAML texts with their current values, and with those that release 0.1.0 read if
// they differ.
var spellings = []struct{ typed, want, earlier string }{
	{"010", "010", "8"}, {"1.10", "1.10", "1.1"}, {"0x10", "0x10", "16"}, {"1_000", "1_000", "1000"}, {"1e3", "1e3", "1000"}, {"+5", "+5", "5"},
	{"007", "007", "7"}, {"0b11", "0b11", "3"}, {"0o17", "0o17", "15"}, {"-0", "-0", "0"}, {"08", "08", "8"}, {"1.0", "1.0", "1"},
	{"123456789012345678901234567890", "123456789012345678901234567890", "1.2345678901234568e+29"},
	{"no", "no", "false"}, {"Yes", "Yes", "true"}, {"on", "on", "true"}, {"OFF", "OFF", "false"}, {"true", "true", ""}, {"True", "True", "true"},
	{"42", "42", ""}, {"2024-01-02", "2024-01-02", ""}, {"12:30:45", "12:30:45", ""}, {".inf", ".inf", ""}, {".nan", ".nan", ""}, {"y", "y", "true"},
	{"'010'", "010", ""}, {`"no"`, "no", ""}, {`"\u0061"`, "a", ""}, {"'it''s'", "it's", ""}, {"!!str 010", "010", ""}, {"!!binary YQ==", "a", ""},
	{"alpha # a comment", "alpha", ""}, {"two\n  lines", "two lines", ""}, {"|-\n  010", "010", ""}, {"|\n  010", "010", ""}, {">\n  a\n  b", "a b", ""},
	{"\t010\t", "010", "8"}, {"~", "", ""}, {"null", "", ""}, {"", "", ""}, {"''", "", ""}, {"'null'", "null", ""}, {"'~'", "~", ""},
}

// A text is used as typed in every place. The directory that release 0.1.0 read is known.
func TestTextStaysAsTyped(t *testing.T) {
	for _, s := range spellings {
		want := func(otherwise string) string {
			if s.want == "" {
				return otherwise
			}
			return s.want
		}
		c, _ := mustParse(t, "holdfast", []string{"--config-file=c.yml"}, nil, file(fmt.Sprintf(
			"data-dir: %s\ninitial-cluster-token: %[1]s\ndistributed-tracing-instance-id: %[1]s\ndiscovery-config:\n  client:\n    auth:\n      password: %[2]s\n",
			s.typed, strings.ReplaceAll(s.typed, "\n", "\n        "))))
		if c.DataDir != want("default.holdfast") || c.InitialClusterToken != want("etcd-cluster") || c.TracingInstanceID != s.want || c.DiscoveryPassword != s.want {
			t.Errorf("%q: data-dir %q, token %q, id %q, password %q", s.typed, c.DataDir, c.InitialClusterToken, c.TracingInstanceID, c.DiscoveryPassword)
		}
		if dirs := c.MisreadDataDirs(); s.earlier != "" && !slices.Contains(dirs, s.earlier) || slices.Contains(dirs, c.DataDir) {
			t.Errorf("%q: release 0.1.0 is said to have read %q, not %q", s.typed, dirs, s.earlier)
		}
	}
	c, _ := mustParse(t, "holdfast", []string{"--config-file=c.yml"}, nil, file("name: 010\nhost-whitelist: [010, no, 1.10, &x 1_0, *x, 'a']\ncors: 010\n"+
		"client-transport-security: {allowed-hostname: [007]}\n"))
	if c.Name != "010" || c.DataDir != "010.holdfast" || c.MisreadDataDirs()[0] != "8.holdfast" || c.Value("initial-cluster") != "010=http://localhost:2380" ||
		c.Value("host-whitelist") != "010,no,1.10,1_0,a" || c.Value("cors") != "010" || c.Value("client-cert-allowed-hostname") != "007" {
		t.Errorf("%+v", c)
	}
	if c, _ = mustParse(t, "etcd", []string{"--config-file=c.yml"}, nil, file("name: no")); c.DataDir != "no.etcd" || c.MisreadDataDirs()[0] != "false.etcd" {
		t.Errorf("under the name etcd: %q, earlier %q", c.DataDir, c.MisreadDataDirs())
	}
}

func TestItemWithComma(t *testing.T) {
	c, warnings := mustParse(t, "holdfast", []string{"--config-file=c.yml"}, nil, file("name: a\nhost-whitelist:\n  - a,b\n"))
	if len(c.HostWhitelist) != 2 || !strings.Contains(fmt.Sprint(warnings), "line 2: an item of host-whitelist has a comma in it") {
		t.Errorf("%q, warnings %q", c.HostWhitelist, warnings)
	}
}

// Numbers, bools and durations are read as in YAML.
func TestNumbersAreRead(t *testing.T) {
	c, _ := mustParse(t, "holdfast", []string{"--config-file=c.yml"}, nil, file("max-txn-ops: 1_000\nsnapshot-count: 010\npre-vote: no\nview-max-age: 1e9\n"+
		"auto-compaction-mode: revision\nauto-compaction-retention: 1_000\n"))
	if c.MaxTxnOps != 1000 || c.SnapshotCount != 8 || c.PreVote || c.ViewMaxAge.Seconds() != 1 || c.AutoCompactionRetention != "1000" {
		t.Errorf("%+v", c)
	}
}

// The file may have the encodings of editors on Windows.
func TestFileEncodings(t *testing.T) {
	const text = "# café\r\nname: \"010\"\r\ninitial-cluster-token: \t日本😀\r\ndata-dir: |\r\n  x y\r\n"
	encode := func(order binary.AppendByteOrder, text string) string {
		var b []byte
		for _, unit := range utf16.Encode([]rune(text)) {
			b = order.AppendUint16(b, unit)
		}
		return string(b)
	}
	for title, content := range map[string]string{
		"UTF-8": text, "UTF-8 with a mark": "\uFEFF" + text, "line ends of old Macs": strings.ReplaceAll(text, "\r\n", "\r"),
		"UTF-16LE": encode(binary.LittleEndian, "\uFEFF"+text), "UTF-16BE": encode(binary.BigEndian, "\uFEFF"+text),
	} {
		c, warnings, err := Parse("holdfast", []string{"--config-file=c.yml"}, nil, file(content))
		if err != nil || c.Name != "010" || c.InitialClusterToken != "日本😀" || c.DataDir != "x y" || len(warnings) != 0 {
			t.Errorf("%s: %v: name %q, token %q, data-dir %q, warnings %q", title, err, c.Name, c.InitialClusterToken, c.DataDir, warnings)
		}
	}
	for content, want := range map[string]string{
		"name: a\r\ndata-dir: caf\xe9\r\n":           "line 2: there is a control character, or one that is not UTF-8",
		"name: a\n\uFEFFdata-dir: b\n":               "line 2: there is a control character",
		"name: a\ndata-dir: b\x1a":                   "line 2: there is a control character",
		"\xff\xfen\x00a":                             "save the file as UTF-8",
		encode(binary.LittleEndian, text):            "save the file as UTF-8",
		strings.Repeat("# a long file\n", 300_000):   "is it the right one?",
		"a: &a [0,0,0,0,0,0,0,0,0,0]\n" + bomb(4):    "too many",
		strings.Repeat("[", 500) + "\n":              "not understood",
		"name: a\n--- \nname: b\n--- [\n" + "\x00\n": "line 5: there is a control character",
	} {
		_, _, err := Parse("holdfast", []string{"--config-file=c.yml"}, nil, file(content))
		if !errors.Is(err, ErrFile) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: %.300v\n\twant %q", content, err, want)
		}
	}
	if peers, err := ParsePeers(encode(binary.LittleEndian, "\uFEFFa\r\nb\r\n")); err != nil || len(peers) != 2 {
		t.Errorf("a list of peers in UTF-16: %v, %v", peers, err)
	}
	if _, warnings := mustParse(t, "holdfast", []string{"--config-file=c.yml"}, nil, file("name: a\n---\nname: b\n")); !strings.Contains(fmt.Sprint(warnings), "several documents") {
		t.Errorf("a second document is passed over in silence: %q", warnings)
	}
}

// bomb returns lists in which each has ten aliases of the previous one.
func bomb(levels int) string {
	var b strings.Builder
	for i := range levels {
		alias := "*" + string(rune('a'+i))
		fmt.Fprintf(&b, "%c: &%[1]c [%s]\n", 'b'+i, strings.Repeat(alias+",", 9)+alias)
	}
	return b.String()
}

// Files of variables with Windows line ends leave a carriage return at the end of each value.
func TestLineEndsAreMended(t *testing.T) {
	c, warnings := mustParse(t, "holdfast", []string{"--data-dir=/data/a\r", "--pre-vote=false\r", "--strict-reconfig-check\r", "\r"},
		[]string{"ETCD_NAME=a\r", "HOLDFAST_INITIAL_CLUSTER_TOKEN=t\r", "ETCD_INITIAL_CLUSTER=a=http://localhost:2380\r", "ETCD_LOG_LEVEL=warn\r",
			"ETCD_HEARTBEAT_INTERVAL=50\r", "ETCD_CORS=\r", "HOLDFAST_LOG_FORMAT=\r", "ETCD_LOG_FORMAT=json\r", "ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME=\r",
			"ETCD_CONFIG_FILE=\r"}, nil)
	if c.DataDir != "/data/a" || c.Name != "a" || c.InitialClusterToken != "t" || c.PreVote ||
		c.Value("heartbeat-interval") != "50" || c.Value("cors") != "" || c.LogFormat != "json" {
		t.Errorf("%+v", c)
	}
	if len(warnings) != 8 || !strings.HasPrefix(string(warnings[0]), "--data-dir ends in a line break") {
		t.Errorf("%d warnings: %q", len(warnings), warnings)
	}
	c, _ = mustParse(t, "holdfast", nil, []string{"HOLDFAST_DATA_DIR=\r"}, nil)
	if c.DataDir != "default.holdfast" {
		t.Errorf("an empty line of the file makes the directory %q", c.DataDir)
	}
	c, warnings = mustParse(t, "holdfast", []string{"--config-file=c.yml\r"}, nil, file("name: \"b\\r\""))
	if c.Name != "b" || c.ConfigFile != "c.yml" || len(warnings) != 2 {
		t.Errorf("%q from %q, warnings %q", c.Name, c.ConfigFile, warnings)
	}
}

func TestControlCharacters(t *testing.T) {
	for _, flag := range []string{"--data-dir=a\tb", "--data-dir=a\x00", "--initial-cluster-token=a\x1b[0m", "--initial-cluster-token=a\nb", "--name=a\x7f", "--cert-file=\u0085a",
		"--discovery-password=secret\x01", "--log-outputs=a\rb"} {
		_, _, err := Parse("holdfast", []string{flag}, nil, nil)
		if !errors.Is(err, ErrValue) || !strings.Contains(err.Error(), "control character U+00") || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", flag, err)
		}
	}
	mustParse(t, "holdfast", []string{"--log-rotation-config-json={\n\t\"maxsize\": 1\r\n}\n", "--feature-gates=InitialCorruptCheck=true,\n\tCompactHashCheck=true"}, nil, nil)
}
