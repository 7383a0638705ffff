package kubeobject

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/encoding/protowire"
)

// test/kube compares every built-in kind with Kubernetes' own encoders, and with a real kube-apiserver.

func text(number protowire.Number, parts ...string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), strings.Join(parts, "")))
}

func integer(number protowire.Number, n uint64) string {
	return string(protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.VarintType), n))
}

func stored(version, kind string, fields ...string) []byte {
	return []byte("k8s\x00" + text(1, text(1, version), text(2, kind)) + text(2, fields...))
}

var (
	named  = text(1, text(1, "web"))
	secret = stored("v1", "Secret", text(1, text(1, "db"), text(12, text(1, "last-applied"), text(2, "aHVudGVyMg=="))),
		text(2, text(1, "password"), text(2, "hunter2")), text(3, "Opaque"), text(99, "hunter2"))
)

func TestDecode(t *testing.T) {
	for name, c := range map[string]struct {
		value   []byte
		options Options
		want    string
	}{
		"unknown fields keep their numbers": {
			value: stored("v1", "ConfigMap", named, integer(70, 3), integer(70, 4), text(71, text(1, "inner")), text(72, "\xff")),
			want:  "\"70\":\n- 3\n- 4\n\"71\":\n  \"1\": inner\n\"72\": /w==\napiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: web\n",
		},
		"a field of another type keeps its number": {
			value: stored("v1", "ConfigMap", integer(1, 5), text(2, "\xff")),
			want:  "\"1\": 5\n\"2\": /w==\napiVersion: v1\nkind: ConfigMap\n",
		},
		"an unknown kind has its metadata": {
			value: stored("example.com/v9", "Thing", named, text(2, "spec")),
			want:  "\"2\": spec\napiVersion: example.com/v9\nkind: Thing\nmetadata:\n  name: web\n",
		},
		"a custom resource keeps its numbers": {
			value: []byte(`{"apiVersion":"a/v1","kind":"B","metadata":{"managedFields":[{}]},"spec":{"n":123456789012345678901,"on":"true"}}`),
			want:  "apiVersion: a/v1\nkind: B\nmetadata: {}\nspec:\n  \"n\": 123456789012345678901\n  \"on\": \"true\"\n",
		},
		"a hidden Secret": {
			value: secret, options: Options{HideSecrets: true},
			want: "\"99\": (hidden)\napiVersion: v1\ndata:\n  password: (hidden)\nkind: Secret\nmetadata:\n  annotations:\n    last-applied: (hidden)\n  name: db\ntype: Opaque\n",
		},
		"a hidden Secret that is stored as JSON": {
			value: []byte(`{"kind":"Secret","apiVersion":"v1","data":{"a":"Yg=="}}`), options: Options{HideSecrets: true},
			want: "apiVersion: v1\ndata:\n  a: (hidden)\nkind: Secret\n",
		},
		"an encrypted value": {
			value: []byte("k8s:enc:kms:v2:vault:\x0a\x01:"),
			want:  "# Encrypted by kube-apiserver with the provider kms:v2 and the key \"vault\". Only kube-apiserver can read it.\n",
		},
	} {
		if got, err := Decode(c.value, c.options); err != nil || got.YAML != c.want {
			t.Errorf("%s: %v\n%s\nwant\n%s", name, err, got.YAML, c.want)
		}
	}
}

func TestRefused(t *testing.T) {
	for _, value := range []string{"", "text", "{}", `{"kind":"A"}`, `{"apiVersion":"v1","kind":"A"} more`} {
		if _, err := Decode([]byte(value), Options{}); !errors.Is(err, ErrNoObject) {
			t.Errorf("%q: %v", value, err)
		}
	}
	for n := len(protobufMagic); n < len(secret); n++ {
		if got, err := Decode(secret[:n], Options{}); err == nil && strings.Contains(got.YAML, "metadata") {
			t.Errorf("the first %d bytes pass for an object:\n%s", n, got.YAML)
		}
	}
	for name, value := range map[string][]byte{
		"many fields": stored("v1", "Pod", strings.Repeat(integer(9, 1), maxFields+1)),
		"many items":  []byte(`{"apiVersion":"v1","kind":"A","a":[` + strings.Repeat("1,", maxFields) + `1]}`),
		"deep":        []byte(`{"apiVersion":"v1","kind":"A","a":` + strings.Repeat("[", 5000) + strings.Repeat("]", 5000) + `}`),
		"large":       append(bytes.Clone(protobufMagic), make([]byte, maxBytes)...),
	} {
		if _, err := Decode(value, Options{}); !errors.Is(err, errTooLarge) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(secret)
	f.Add(stored("apps/v1", "Deployment", named, text(2, integer(1, 3), text(4, text(2, text(1, integer(1, 1), text(3, "25%")))))))
	f.Add([]byte(`{"apiVersion":"a/v1","kind":"B","spec":[1e3,null,{"<<":" a\nb"}]}`))
	f.Fuzz(func(t *testing.T, value []byte) {
		object, err := Decode(value, Options{HideSecrets: true})
		if err != nil {
			return
		}
		if err := yaml.Unmarshal([]byte(object.YAML), new(yaml.Node)); err != nil {
			t.Fatalf("%v in\n%s", err, object.YAML)
		}
	})
}
