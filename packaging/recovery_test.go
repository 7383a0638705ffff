package packaging

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

// own returns values with a Secret of the user's own, because making certificates takes long.
func own(t *testing.T, values string) map[string]any {
	t.Helper()
	return parse(t, "tls: {secret: own, clientCertificates: true}\n"+values)
}

// ownSecret returns the value tls of own.
func ownSecret() map[string]any { return map[string]any{"secret": "own", "clientCertificates": true} }

// holding returns a namespace with the objects of some YAML documents.
func holding(t *testing.T, documents ...string) (n namespace) {
	t.Helper()
	for _, document := range documents {
		var object unstructured.Unstructured
		if err := yaml.Unmarshal([]byte(document), &object); err != nil {
			t.Fatalf("%v\n%s", err, document)
		}
		object.SetNamespace("default")
		n = append(n, &object)
	}
	return n
}

func mustRender(t *testing.T, values string, n namespace) map[string]string {
	t.Helper()
	files, err := render(own(t, values), n)
	if err != nil {
		t.Fatalf("%s: %v", values, err)
	}
	return files
}

func claim(number int) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data-holdfast-%d}}`, number)
}

// TestSurvivorThatIsNotReady: its volume may be empty, so the chart must not ask to delete the others.
func TestSurvivorThatIsNotReady(t *testing.T) {
	files := mustRender(t, "survivor: holdfast-0", installed(t, 3, 0))
	_, err := render(own(t, ""), holding(t, files["statefulset.yaml"], files["members.yaml"], claim(0), claim(1), claim(2)))
	if err == nil || !strings.Contains(err.Error(), "holdfast-0 is not ready") || strings.Contains(err.Error(), "Delete") {
		t.Errorf("the end of the recovery is answered with: %v", err)
	}
}

// TestRestoreWithoutItsJob: if the Job was deleted, members start only if they cannot found an empty cluster.
func TestRestoreWithoutItsJob(t *testing.T) {
	files := mustRender(t, "restore: {from: a}", nil)
	n := holding(t, files["statefulset.yaml"], files["members.yaml"], claim(0))
	if _, err := render(own(t, ""), n); err == nil || !strings.Contains(err.Error(), "holdfast-restore is gone") {
		t.Errorf("the end of the restore is answered with: %v", err)
	}
	mustRender(t, "clusterState: existing", n)
}

// TestRestoreKeepsTheDefaults: a cluster of the released chart gets neither compaction nor a memory limit by a restore.
func TestRestoreKeepsTheDefaults(t *testing.T) {
	for before, c := range map[string]struct {
		namespace namespace
		modern    bool
	}{"the released chart": {namespace{}, false}, "this chart": {nil, true}} {
		kept := holding(t, mustRender(t, "", c.namespace)["members.yaml"])
		for values, want := range map[string]bool{"restore: {from: a}": c.modern, "": true} {
			files, err := renderRelease(own(t, values), kept, true)
			if err != nil {
				t.Fatal(err)
			}
			if set := files["statefulset.yaml"]; strings.Contains(set, "--auto-compaction") != want || strings.Contains(set, `"limits"`) != want {
				t.Errorf("after %s, %q must have the new defaults: %t\n%s", before, values, want, set)
			}
		}
	}
}

// TestEmptyValues: a name without a value in a file neither breaks a template nor looks like a change.
func TestEmptyValues(t *testing.T) {
	n := installed(t, 3, 0b111)
	for _, values := range []string{"storage: {className: }", "backup: {enabled: true, className: , resources: }", "{encryption: {secret: a}, resources: {limits: }}"} {
		parsed := parse(t, values)
		parsed["tls"] = ownSecret()
		if _, err := render(parsed, n); err != nil {
			t.Errorf("%s: %v", values, err)
		}
	}
}

// TestArguments: values arrive in the pods as they were meant.
func TestArguments(t *testing.T) {
	for _, c := range []struct {
		values, file, text string
		want               bool
	}{
		{"settings: {auto-compaction-mode: periodic}", "statefulset.yaml", "--auto-compaction-retention=1h", true},
		{"settings: {auto-compaction-mode: revision}", "statefulset.yaml", "--auto-compaction-retention", false},
		{"backup: {enabled: true, keep: 1000000}", "backup.yaml", "--keep=1000000", true},
		{"backup: {enabled: true}", "backup.yaml", "activeDeadlineSeconds", true},
	} {
		if file := mustRender(t, c.values, nil)[c.file]; strings.Contains(file, c.text) != c.want {
			t.Errorf("with %s, %s must be there: %t\n%s", c.values, c.text, c.want, file)
		}
	}
}
