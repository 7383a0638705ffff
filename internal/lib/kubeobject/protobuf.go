package kubeobject

import (
	"encoding/base64"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// decoder turns a value into maps, lists and scalars.
type decoder struct {
	fields, depth int
	err           error // a limit was reached
}

// enter counts a field against the limits, and reports whether it is within them. If so, leave must follow.
func (d *decoder) enter() bool {
	if d.fields++; d.fields > maxFields || d.depth >= maxDepth {
		d.err = errTooLarge
	}
	if d.err == nil {
		d.depth++
	}
	return d.err == nil
}

func (d *decoder) leave() { d.depth-- }

// wireField is a field as it is stored.
type wireField struct {
	number protowire.Number
	typ    protowire.Type
	n      uint64 // unless typ is BytesType
	bytes  []byte
}

type wireMessage []wireField

// parse splits a message into its fields. It reports whether b is a message.
func (d *decoder) parse(b []byte) (m wireMessage, ok bool) {
	for len(b) > 0 {
		if len(m) == maxFields {
			d.err = errTooLarge
			return nil, false
		}
		number, typ, size := protowire.ConsumeTag(b)
		if size < 0 {
			return nil, false
		}
		f := wireField{number: number, typ: typ}
		switch b = b[size:]; typ {
		case protowire.VarintType:
			f.n, size = protowire.ConsumeVarint(b)
		case protowire.Fixed64Type:
			f.n, size = protowire.ConsumeFixed64(b)
		case protowire.Fixed32Type:
			var n uint32
			n, size = protowire.ConsumeFixed32(b)
			f.n = uint64(n)
		case protowire.BytesType:
			f.bytes, size = protowire.ConsumeBytes(b)
		default:
			size = -1
		}
		if size < 0 {
			return nil, false
		}
		m, b = append(m, f), b[size:]
	}
	return m, true
}

// get returns the last field with a number, or an empty one.
func (m wireMessage) get(number protowire.Number) (last wireField) {
	for _, f := range m {
		if f.number == number {
			last = f
		}
	}
	return last
}

// only reports whether m has no other fields than 1, 2 and so on with these types.
func (m wireMessage) only(types ...protowire.Type) bool {
	return !slices.ContainsFunc(m, func(f wireField) bool {
		return int(f.number) > len(types) || f.typ != types[f.number-1]
	})
}

// envelope decodes runtime.Unknown: the version and kind in field 1, and the object in field 2.
func (d *decoder) envelope(b []byte) (map[string]any, error) {
	outer, outerOK := d.parse(b)
	meta, metaOK := d.parse(outer.get(1).bytes)
	body, bodyOK := d.parse(outer.get(2).bytes)
	version, kind := string(meta.get(1).bytes), string(meta.get(2).bytes)
	if d.err == nil && (!outerOK || !metaOK || !bodyOK || kind == "") {
		return nil, errors.New("the value begins like a Kubernetes object, but is damaged or cut off")
	}
	fields, known := types().types[types().kinds[[2]string{version, kind}]]
	if !known { // every kind begins with its metadata
		fields = map[protowire.Number]field{1: {name: "metadata", typ: "meta/v1.ObjectMeta"}}
	}
	tree := d.message(body, fields)
	tree["apiVersion"], tree["kind"] = version, kind
	return tree, d.err
}

// message returns the fields of a protobuf message as a tree, under the names that the schema fields gives them. One
// that the schema lacks, or that does not fit its type, appears under its number (O1).
func (d *decoder) message(m wireMessage, fields map[protowire.Number]field) map[string]any {
	tree := map[string]any{}
	unknown := map[protowire.Number][]any{}
	for _, w := range m {
		if !d.enter() {
			break
		}
		if f, known := fields[w.number]; !known || !d.add(tree, f, w) {
			unknown[w.number] = append(unknown[w.number], d.guess(w))
		}
		d.leave()
	}
	for number, values := range unknown {
		if name := strconv.Itoa(int(number)); len(values) == 1 {
			addUnknown(tree, name, values[0])
		} else {
			addUnknown(tree, name, values)
		}
	}
	return tree
}

// addUnknown sets a field of tree. A number can occur twice where a message appears in the place of its field.
func addUnknown(tree map[string]any, name string, value any) {
	for tree[name] != nil {
		name += "'"
	}
	tree[name] = value
}

// add puts the protobuf field w into tree, as the schema f describes it, and reports whether it fits that type. An
// entry of a map is a message with the key in field 1 and the value in field 2. The fields of a message named "." are
// inlined.
func (d *decoder) add(tree map[string]any, f field, w wireField) bool {
	key := ""
	if f.mapped {
		entry, ok := d.parse(w.bytes)
		if !ok || w.typ != protowire.BytesType || len(entry) > 2 || entry.get(1).typ != protowire.BytesType {
			return false
		}
		if key, w = string(entry.get(1).bytes), entry.get(2); len(entry) == 1 { // an empty value may be left out
			w.typ = protowire.BytesType
		} else if w.number == 0 {
			return false
		}
	}
	value, ok := d.value(f.typ, w)
	switch {
	case !ok:
	case f.mapped:
		entries, _ := tree[f.name].(map[string]any)
		if entries == nil {
			entries = map[string]any{}
		}
		entries[key], tree[f.name] = value, entries
	case f.list:
		list, _ := tree[f.name].([]any)
		tree[f.name] = append(list, value)
	case f.name == ".":
		inline, _ := value.(map[string]any)
		for name, v := range inline {
			addUnknown(tree, name, v)
		}
	case !f.omitEmpty || !isEmpty(value):
		tree[f.name] = value
	}
	return ok
}

func isEmpty(value any) bool {
	if m, ok := value.(map[string]any); ok {
		return len(m) == 0
	}
	return value == nil || value == "" || value == int64(0) || value == false
}

// value decodes w as the schema's type typ, and reports whether it is one. A message whose only field is named "="
// stands for the list in that field.
func (d *decoder) value(typ string, w wireField) (any, bool) {
	switch typ {
	case "int":
		return int64(w.n), w.typ == protowire.VarintType
	case "bool":
		return w.n != 0, w.typ == protowire.VarintType
	case "string":
		return string(w.bytes), w.typ == protowire.BytesType
	case "bytes":
		return base64.StdEncoding.EncodeToString(w.bytes), w.typ == protowire.BytesType
	}
	m, ok := d.parse(w.bytes)
	if !ok || w.typ != protowire.BytesType {
		return nil, false
	}
	fields, listed := types().types[typ]
	if !listed {
		return d.wellKnown(typ, m)
	}
	tree := d.message(m, fields)
	if list, _ := tree["="].([]any); fields[1].name == "=" && len(list) == len(m) {
		return list, true
	}
	return tree, true
}

// wellKnown decodes the Kubernetes types that have a JSON form of their own, and reports whether m fits the type. A
// time has seconds and nanoseconds. An IntOrString has its kind (0 for a number), the number and the string.
func (d *decoder) wellKnown(typ string, m wireMessage) (any, bool) {
	const number, text = protowire.VarintType, protowire.BytesType
	first := m.get(1)
	switch typ {
	case "Time", "MicroTime":
		if len(m) == 0 {
			return nil, true
		}
		layout := time.RFC3339
		if typ == "MicroTime" {
			layout = "2006-01-02T15:04:05.000000Z07:00"
		}
		return time.Unix(int64(first.n), int64(int32(m.get(2).n))).UTC().Format(layout), m.only(number, number)
	case "Duration":
		return time.Duration(first.n).String(), m.only(number)
	case "Quantity":
		return string(first.bytes), m.only(text)
	case "IntOrString":
		if first.n == 0 {
			return int64(m.get(2).n), m.only(number, number, text)
		}
		return string(m.get(3).bytes), m.only(number, number, text)
	case "JSON":
		value := d.json(first.bytes)
		return value, m.only(text) && (value != nil || len(first.bytes) == 0)
	}
	return nil, false
}

// guess returns a field whose type is not known: as a number, a text, a message or base64.
func (d *decoder) guess(w wireField) any {
	if w.typ != protowire.BytesType {
		return int64(w.n)
	}
	text := string(w.bytes)
	if utf8.ValidString(text) && !strings.ContainsFunc(text, unicode.IsControl) {
		return text
	}
	if m, ok := d.parse(w.bytes); ok && d.depth < maxDepth/2 {
		return d.message(m, nil)
	}
	if utf8.ValidString(text) {
		return text
	}
	return base64.StdEncoding.EncodeToString(w.bytes)
}
