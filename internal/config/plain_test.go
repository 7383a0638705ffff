package config

import (
	"bytes"
	"encoding/json"
	"testing"

	etcds "sigs.k8s.io/yaml"
)

// An unquoted text has the value that it has for the library with which etcd reads its file.
func TestPlainScalarsAsInEtcd(t *testing.T) {
	texts := []string{"", "~", "null", "Null", "NULL", "nUll", "y", "Y", "yes", "Yes", "YES", "yEs", "n", "no", "No", "on", "ON", "off", "Off", "oFF",
		"true", "True", "TRUE", "tRue", "false", "010", "09", "0o17", "0x1F", "0b101", "-0b11", "1_000", "+5", "-5", "1.10", "1e3", "1.5e300", "1e999", ".5", "5.",
		".inf", "-.Inf", ".nan", "1:30", "2026-12-26", "2026-12-26T10:00:00Z", "9223372036854775808", "18446744073709551616", "5s", "64MiB", "a b", "<<", "="}
	const characters = "018.e_x-+ob"
	for _, a := range characters {
		for _, b := range characters {
			for _, c := range characters {
				texts = append(texts, string([]rune{a, b, c}))
			}
		}
	}
	for _, text := range texts {
		want := map[string]any{"value": text}
		if asJSON, err := etcds.YAMLToJSON([]byte("value: " + text)); err == nil {
			decoder := json.NewDecoder(bytes.NewReader(asJSON))
			decoder.UseNumber()
			if err := decoder.Decode(&want); err != nil {
				t.Fatal(err)
			}
		}
		if got := readPlain(text); got != want["value"] {
			t.Errorf("%q is %#v, and for etcd %#v", text, got, want["value"])
		}
	}
}
