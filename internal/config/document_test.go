package config

import (
	"bytes"
	"flag"
	"os"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "rewrite files that are made from the code")

// docs/configuration.md equals the output of Document, and the Helm chart knows the names of all settings.
func TestDocumentIsCurrent(t *testing.T) {
	var document bytes.Buffer
	if err := Document(&document); err != nil {
		t.Fatal(err)
	}
	const command = "go test ./internal/config -run TestDocumentIsCurrent -rewrite"
	names := "# The chart refuses other names under settings. Made by: " + command + "\n"
	for _, s := range Flags() {
		names += s.Name + "\n"
	}
	for path, want := range map[string]string{"../../docs/configuration.md": document.String(), "../../packaging/helm/settings.txt": names} {
		if *rewrite {
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%s is not what the table says (%v); run %s", path, err, command)
		}
	}
}

// The help shows every setting in its section, with the defaults of the program, in lines that are
// short enough.
func TestHelp(t *testing.T) {
	for _, program := range []string{"holdfast", "etcd"} {
		var b strings.Builder
		if err := Help(&b, program); err != nil {
			t.Fatal(err)
		}
		text := b.String()
		for _, s := range Flags() {
			if !strings.Contains(text, "\n  --"+s.Name+" '") && !strings.Contains(text, "\n  --"+s.Name+"\n") {
				t.Errorf("%s: the help does not show --%s", program, s.Name)
			}
		}
		if !strings.Contains(text, "--data-dir '${name}."+program+"'") {
			t.Errorf("%s: the help does not show the program's own default of --data-dir", program)
		}
		for line := range strings.SplitSeq(text, "\n") {
			if len(line) > 100 {
				t.Errorf("%s: a line of %d bytes: %s", program, len(line), line)
			}
		}
	}
}

// The help begins with examples that parse, and with settings that exist.
func TestHelpBeginsWithEssentials(t *testing.T) {
	var b strings.Builder
	if err := Help(&b, "holdfast"); err != nil {
		t.Fatal(err)
	}
	firstScreen := strings.Join(strings.Split(b.String(), "\n")[:32], "\n")
	for _, s := range essentials {
		if _, exists := lookup(s.name); !exists || !strings.Contains(firstScreen, "\n  --"+s.name+" ") {
			t.Errorf("--%s exists: %v; the help begins with:\n%s", s.name, exists, firstScreen)
		}
	}
	for line := range strings.Lines(examples) {
		if flags, ok := strings.CutPrefix(line, "  holdfast serve"); ok {
			if _, _, err := Parse("holdfast", strings.Fields(flags), nil, os.ReadFile); err != nil {
				t.Errorf("%s: %v", line, err)
			}
		}
	}
}

// C4: a setting without effect gives the reason.
func TestNoEffectSaysWhy(t *testing.T) {
	found := 0
	for _, s := range Flags() {
		if s.NoEffect == "" {
			continue
		}
		found++
		if !strings.Contains(s.Description(), "has no effect because "+s.NoEffect) {
			t.Errorf("--%s has no effect and does not say why", s.Name)
		}
	}
	if found == 0 {
		t.Error("no setting is without effect; this test tests nothing")
	}
}

// The page begins with settings that exist and have an effect.
func TestEssentials(t *testing.T) {
	for _, e := range essentials {
		if s, ok := lookup(e.name); !ok || s.NoEffect != "" {
			t.Errorf("the page begins with --%s, which has no effect", e.name)
		}
	}
}
