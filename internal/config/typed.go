package config

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"strings"

	"sigs.k8s.io/yaml"
)

// readPlain returns the value of an unquoted text in YAML 1.1, which is how etcd reads its file: 010 is the number 8,
// 1.10 is 1.1, and no is false. Numbers and bools are read in this way. Texts are used as typed, and the other reading
// is kept as rawValue.legacy, because earlier releases may have stored data under it.
func readPlain(text string) any {
	asJSON, err := yaml.YAMLToJSON([]byte("value: " + text))
	if err != nil {
		return text // for example .inf, which JSON does not support
	}
	decoder := json.NewDecoder(bytes.NewReader(asJSON))
	decoder.UseNumber()
	var read map[string]any
	if err := decoder.Decode(&read); err != nil {
		return text
	}
	return read["value"]
}

// asFlag returns a value of the YAML file as the text of a flag for s. v.text is the scalar as typed, and v.read the
// result of readPlain. The complaint is a clause that continues after "but".
func (v value) asFlag(s Setting) (g rawValue, complaint string) {
	isList := s.Kind == TextList || s.Kind == URLList || s.Kind == Members
	switch {
	case v.shape == list && isList:
		parts := make([]string, len(v.list))
		for i, part := range v.list {
			if part.shape != scalar || part.read == nil {
				return rawValue{}, "must be a list of strings"
			}
			parts[i] = part.text
		}
		return rawValue{text: strings.Join(parts, ",")}, ""
	case v.shape == mapping && s.Kind == Text:
		return rawValue{}, "must be a single value; a string that begins with { needs quotes"
	case v.shape != scalar:
		return rawValue{}, "must be a single value"
	case isList || s.Kind == Text || s.Kind == Word || s.Kind == Retention && strings.Trim(v.text, "0123456789") == "":
		g = rawValue{text: v.text}
		if earlier, _ := v.asNumber(s); earlier != v.text {
			g.legacy = earlier
		}
		return g, ""
	}
	text, complaint := v.asNumber(s)
	return rawValue{text: text}, complaint
}

// asNumber returns the scalar as YAML 1.1 reads it, as text. As in etcd, a bare number for a duration is nanoseconds.
func (v value) asNumber(s Setting) (text, complaint string) {
	number, ok := v.read.(json.Number)
	if !ok {
		return fmt.Sprint(v.read), ""
	}
	whole, ok := new(big.Rat).SetString(number.String())
	if !ok || !whole.IsInt() || whole.Num().BitLen() > 64 {
		if s.Kind == Text || s.Kind == Retention {
			return number.String(), ""
		}
		return "", "must be a whole number of 64 bits"
	}
	if s.Kind == Duration {
		return whole.Num().String() + "ns", ""
	}
	return whole.Num().String(), ""
}
