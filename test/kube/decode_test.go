package kube

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/randfill"
	"sigs.k8s.io/yaml"

	"holdfast/internal/testkit/seed"
)

// awkwardTexts are strings that YAML could take for something else.
var awkwardTexts = []string{
	"", "yes", "No", "null", "~", "1", "1e3", "0x1f", "0o7", "1_000", "12:30", "2026-01-02", "- a", "a: b", "#x", " a", "a ", "a\n", "a\n\nb\n\n", " a\nb",
	"\na", "\ta\nb", "a \nb", "a\r\nb", "---\na", "\x1b[2J", "\u2028", "\u0085", "é😀", "'\"", "*a", "&a", "!a", "|", "<<", "=", "{a}", "plain",
}

// filler makes random objects.
func filler(seed int64) *randfill.Filler {
	return randfill.NewWithSeed(seed).NilChance(0.25).NumElements(1, 1).Funcs(
		func(s *string, c randfill.Continue) { *s = awkwardTexts[c.Intn(len(awkwardTexts))] },
		func(n *int32, c randfill.Continue) { *n = []int32{0, 1, -1, 1<<31 - 1}[c.Intn(4)] },
		func(q *resource.Quantity, c randfill.Continue) {
			*q = *resource.NewMilliQuantity(c.Int63n(1e6), resource.DecimalSI)
		},
		func(v *intstr.IntOrString, c randfill.Continue) {
			*v = intstr.Parse([]string{"0", "-3", "25%", "http"}[c.Intn(4)])
		},
		func(f *metav1.FieldsV1, _ randfill.Continue) { _ = json.Unmarshal([]byte(`{"f:spec":{".":{}}}`), f) },
		func(r *runtime.RawExtension, _ randfill.Continue) {
			r.Raw = []byte(`{"a":[9007199254740993,1.5,true]}`)
		},
		func(*metav1.TypeMeta, randfill.Continue) {},
	)
}

// TestDecodeEveryKind stores random objects of each built-in kind with Kubernetes' own encoder. What "get --decode"
// prints must be what Kubernetes writes as JSON.
func TestDecodeEveryKind(t *testing.T) {
	t.Run("random", func(t *testing.T) { decodeEveryKind(t, int64(seed.Of(t))) })
	// A Workload is recursive. With this seed its lists have 34 levels.
	t.Run("deep", func(t *testing.T) { decodeEveryKind(t, 706) })
}

func decodeEveryKind(t *testing.T, seed int64) {
	binary := holdfast(t)
	s := startHoldfast(t, binary)
	client, err := dial(s.endpoint)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()

	fill, codec := filler(seed), protobuf.NewSerializer(scheme.Scheme, scheme.Scheme)
	var want []any
	for _, kind := range storedKinds() {
		for range 2 {
			object := reflect.New(scheme.Scheme.AllKnownTypes()[kind]).Interface().(runtime.Object)
			fill.Fill(object)
			object.GetObjectKind().SetGroupVersionKind(kind)
			var stored bytes.Buffer
			if err := codec.Encode(object, &stored); err != nil {
				t.Fatal(err)
			}
			if _, err := client.KV.Put(ctx, fmt.Sprintf("/objects/%04d", len(want)), stored.String()); err != nil {
				t.Fatal(err)
			}
			if object, _, err = codec.Decode(stored.Bytes(), nil, nil); err != nil { // as kube-apiserver reads it
				t.Fatal(err)
			}
			text, err := json.Marshal(object)
			if err != nil {
				t.Fatal(err)
			}
			want = append(want, withoutNulls(t, text))
		}
	}
	got := decoded(t, binary, s.endpoint, "/objects/", "--prefix", "--show-managed-fields")
	if len(got) != len(want) {
		t.Fatalf("seed %d: %d objects, want %d", seed, len(got), len(want))
	}
	for i := range want {
		if diff := difference(want[i], got[i]); diff != "" {
			t.Fatalf("seed %d, %s (-Kubernetes +Holdfast):\n%s", seed, storedKinds()[i/2], diff)
		}
	}
}

// difference shows how two parsed documents differ, or returns "". It compares them as JSON text, because the time that
// cmp.Diff takes for values grows exponentially with the depth of their lists, even if they are equal.
func difference(want, got any) string {
	return cmp.Diff(string(must(json.MarshalIndent(want, "", " "))), string(must(json.MarshalIndent(got, "", " "))))
}

func TestDifferenceOfDeepLists(t *testing.T) {
	nested := func(leaf string) any {
		return withoutNulls(t, []byte(strings.Repeat("[", 60)+leaf+strings.Repeat("]", 60)))
	}
	if d := difference(nested(`1`), nested(`1`)); d != "" {
		t.Errorf("equal lists differ:\n%s", d)
	}
	if difference(nested(`1`), nested(`"1"`)) == "" {
		t.Error("a number and a string do not differ")
	}
}

// decoded returns the objects that "get --decode" prints, as Kubernetes' library reads them.
func decoded(t *testing.T, binary, endpoint string, args ...string) (objects []any) {
	t.Helper()
	var warnings bytes.Buffer
	common := []string{"get", "--endpoints", endpoint, "--command-timeout=1m", "--decode", "--print-value-only"}
	get := limitedCommand(t, binary, append(common, args...)...)
	get.Stderr = &warnings
	out, err := get.Output()
	if err != nil || warnings.Len() > 0 {
		t.Fatalf("get: %v\n%s", err, &warnings)
	}
	for _, document := range regexp.MustCompile(`(?m)^---\n`).Split(string(out), -1)[1:] {
		objects = append(objects, parseYAML(t, []byte(document)))
	}
	return objects
}

func parseYAML(t *testing.T, document []byte) any {
	t.Helper()
	text, err := yaml.YAMLToJSONStrict(document)
	if err != nil {
		t.Fatalf("%v in\n%s", err, document)
	}
	return withoutNulls(t, text)
}

// withoutNulls parses JSON and drops the fields that are null. Protobuf does not tell those from absent ones.
func withoutNulls(t *testing.T, text []byte) (v any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		t.Fatal(err)
	}
	var drop func(any)
	drop = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			for name, item := range v {
				if drop(item); item == nil {
					delete(v, name)
				}
			}
		case []any:
			for _, item := range v {
				drop(item)
			}
		}
	}
	drop(v)
	return v
}
