// Package kubeobject shows the values that kube-apiserver stores as YAML, as "kubectl get -o yaml" does.
//
// Built-in objects are stored as protobuf, which has only the numbers of fields. The names come from types.txt, which
// scripts/kubernetes-types.sh generates from Kubernetes' published API. Custom resources are stored as JSON.
//
// Invariants:
//
//	O1  Every stored field is shown. One that the table lacks, or that does not fit its type, keeps its number.
//	    Only Options leave anything out.
//	O2  Any bytes give YAML or an error, in time and memory that are bounded by the limits below.
package kubeobject

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"holdfast/internal/lib/lazy"
)

// Limits of an object. kube-apiserver accepts at most 3 MiB.
const (
	maxBytes  = 16 << 20
	maxFields = 250_000
	maxDepth  = 64
)

// ErrNoObject means that a value is not one of Kubernetes.
var ErrNoObject = errors.New("the value is not a Kubernetes object")

var errTooLarge = fmt.Errorf("the object has more than %d MiB, %d fields or %d levels", maxBytes>>20, maxFields, maxDepth)

// Options say what is left out.
type Options struct {
	ManagedFields bool // show metadata.managedFields, which kubectl also leaves out by default
	HideSecrets   bool // replace the data of a Secret by a placeholder
}

// Object is a decoded value.
type Object struct {
	// YAML is the object. For a value that kube-apiserver has encrypted, it is a comment that says so.
	YAML string
	// Secret reports that it is a Secret, and Managed that it has managed fields, whether or not they are shown.
	Secret, Managed bool
}

var (
	protobufMagic = []byte("k8s\x00")
	encrypted     = lazy.Regexp(`^k8s:enc:([a-z]+:v\d+):([[:graph:]]{1,200}?):`)
)

// Decode returns a value as YAML. The error is ErrNoObject for a value that is not from Kubernetes.
func Decode(value []byte, o Options) (Object, error) {
	if m := encrypted().FindSubmatch(value); m != nil {
		return Object{YAML: fmt.Sprintf("# Encrypted by kube-apiserver with the provider %s and the key %q. Only kube-apiserver can read it.\n", m[1], m[2])}, nil
	}
	var tree map[string]any
	var err error
	switch d := (&decoder{}); {
	case !bytes.HasPrefix(value, protobufMagic) && !bytes.HasPrefix(value, []byte("{")):
		err = ErrNoObject
	case len(value) > maxBytes:
		err = errTooLarge
	case value[0] == '{':
		tree, err = d.jsonObject(value)
	default:
		tree, err = d.envelope(value[len(protobufMagic):])
	}
	if err != nil {
		return Object{}, err
	}
	metadata, _ := tree["metadata"].(map[string]any)
	object := Object{Secret: tree["kind"] == "Secret" && tree["apiVersion"] == "v1", Managed: metadata["managedFields"] != nil}
	if !o.ManagedFields {
		delete(metadata, "managedFields")
	}
	if object.Secret && o.HideSecrets {
		hideSecret(tree, metadata)
	}
	var text strings.Builder
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	encoder.CompactSeqIndent()
	if err := errors.Join(encoder.Encode(quoted(tree)), encoder.Close()); err != nil {
		return Object{}, fmt.Errorf("write the object as YAML: %w", err)
	}
	object.YAML = text.String()
	return object, nil
}

// hidden stands for a part of a Secret.
const hidden = "(hidden)"

// hideSecret keeps only the names of a Secret's data. Annotations are hidden too, because "kubectl apply" and other
// tools keep a copy of the data there.
func hideSecret(tree, metadata map[string]any) {
	hide := func(in map[string]any, name string) {
		if entries, ok := in[name].(map[string]any); ok {
			for key := range entries {
				entries[key] = hidden
			}
		} else if in[name] != nil {
			in[name] = hidden
		}
	}
	hide(metadata, "annotations")
	for name := range tree {
		if name != "apiVersion" && name != "kind" && name != "metadata" && name != "type" && name != "immutable" {
			hide(tree, name)
		}
	}
}

// quotedText is a string that is written in double quotes.
type quotedText string

// MarshalYAML implements yaml.Marshaler.
func (t quotedText) MarshalYAML() (any, error) {
	return &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: strings.ToValidUTF8(string(t), "\ufffd")}, nil
}

// quoted returns v with those strings marked for double quotes that would not be read back unchanged in the style that
// the YAML library chooses: the merge key <<, several lines that begin with white space, and Unicode line breaks.
func quoted(v any) any {
	switch v := v.(type) {
	case map[string]any:
		marked := make(map[any]any, len(v))
		for name, item := range v {
			marked[quoted(name)] = quoted(item)
		}
		return marked
	case []any:
		for i, item := range v {
			v[i] = quoted(item)
		}
	case string:
		if v == "<<" || strings.Contains(v, "\n") && strings.ContainsAny(v[:1], " \t\n") || strings.ContainsAny(v, "\u0085\u2028\u2029") {
			return quotedText(v)
		}
	}
	return v
}

// jsonObject decodes an object that is stored as JSON.
func (d *decoder) jsonObject(value []byte) (map[string]any, error) {
	var kind struct{ APIVersion, Kind string }
	if json.Unmarshal(value, &kind) != nil || kind.APIVersion == "" || kind.Kind == "" {
		return nil, ErrNoObject
	}
	tree, _ := d.json(value).(map[string]any)
	return tree, d.err
}

// json returns the value of a JSON text, or nil if it is none.
func (d *decoder) json(text []byte) any {
	if !json.Valid(text) {
		return nil
	}
	tokens := json.NewDecoder(bytes.NewReader(text))
	tokens.UseNumber()
	return d.jsonValue(tokens)
}

// jsonValue reads the next JSON value as maps, lists and scalars, within the limits on fields and depth. The text is
// known to be valid, so errors of tokens are ignored.
func (d *decoder) jsonValue(tokens *json.Decoder) any {
	if !d.enter() {
		return nil
	}
	defer d.leave()
	token, _ := tokens.Token() // the text is valid
	switch token {
	case json.Delim('{'):
		object := map[string]any{}
		for d.err == nil && tokens.More() {
			name, _ := tokens.Token()
			object[fmt.Sprint(name)] = d.jsonValue(tokens)
		}
		_, _ = tokens.Token()
		return object
	case json.Delim('['):
		list := []any{}
		for d.err == nil && tokens.More() {
			list = append(list, d.jsonValue(tokens))
		}
		_, _ = tokens.Token()
		return list
	}
	if n, ok := token.(json.Number); ok { // as it is written, so that no digit is lost
		return &yaml.Node{Kind: yaml.ScalarNode, Value: n.String()}
	}
	return token
}
