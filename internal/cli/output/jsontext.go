package output

import (
	"bytes"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"holdfast/internal/lib/jsonquote"
	"holdfast/internal/lib/lazy"
)

// bytesField matches the fields of a reply that contain user data: keys, values, ends of ranges, and the list of a
// lease's keys. A match inside a JSON string is impossible, because quotes are escaped there.
var bytesField = lazy.Regexp(`"(?:key|value|range_end)":"[A-Za-z0-9+/=]*"|"keys":\["[A-Za-z0-9+/=]*"(?:,"[A-Za-z0-9+/=]*")*\]`)

// base64ToText converts keys and values in a JSON reply from base64 to text. Values that are not UTF-8
// stay in base64, and the names of their fields get the suffix _base64.
func base64ToText(line []byte) []byte {
	return bytesField().ReplaceAllFunc(line, func(field []byte) []byte {
		name, value, _ := bytes.Cut(field, []byte(`":`))
		var texts [][]byte
		for encoded := range bytes.SplitSeq(bytes.Trim(value, "[]"), []byte(",")) {
			var text []byte
			if json.Unmarshal(encoded, &text) != nil || !utf8.Valid(text) {
				return fmt.Appendf(nil, `%s_base64":%s`, name, value)
			}
			texts = append(texts, jsonquote.Append(nil, string(text)))
		}
		if value[0] == '[' {
			return fmt.Appendf(nil, `%s":[%s]`, name, bytes.Join(texts, []byte(",")))
		}
		return fmt.Appendf(nil, `%s":%s`, name, texts[0])
	})
}
