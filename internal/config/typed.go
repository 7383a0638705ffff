package config

import (
	"encoding/json"
	"fmt"
	"math/big"
	"strings"

	"go.yaml.in/yaml/v3"
)

// readPlain returns the value of an unquoted text in YAML 1.1, which is how etcd reads its file: 010 is the number 8,
// 1.10 is 1.1, and no is false. Numbers and bools are read in this way. Texts are used as typed.
func readPlain(text string) any {
	node := yaml.Node{Kind: yaml.ScalarNode, Value: text}
	var read any
	if node.Decode(&read) != nil {
		return text
	}
	switch read.(type) {
	case nil, bool:
		return read
	case int, int64, uint64, float64:
		if number, err := json.Marshal(read); err == nil { // JSON has no .inf and no .nan
			return json.Number(number)
		}
	case string:
		if flag := false; node.Decode(&flag) == nil { // the library knows yes, no, on and off only for a bool
			return flag
		}
	}
	return text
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
		return rawValue{text: v.text}, ""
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
