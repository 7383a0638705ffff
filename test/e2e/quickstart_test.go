package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// TestQuickStartProgramsIntegration runs the programs of the quick start, with the port of the test's member.
func TestQuickStartProgramsIntegration(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(filepath.Join(repository, "docs/quickstart.md"))
	if err != nil {
		t.Fatal(err)
	}
	endpoint := servertest.Start(t).Endpoint()
	port := endpoint[strings.LastIndex(endpoint, ":")+1:]
	for language, command := range map[string][]string{"Python": {"/usr/bin/python3"}, "Go": {"go", "run"}} {
		t.Run(language, func(t *testing.T) {
			if language == "Python" && exec.Command(command[0], "-c", "import etcd3").Run() != nil {
				t.Skip(needsClients)
			}
			name := strings.ToLower(language)
			_, program, _ := strings.Cut(string(page), "```"+name+"\n")
			program, _, _ = strings.Cut(program, "```")
			if !strings.Contains(program, "2379") {
				t.Fatalf("the program names no port: %q", program)
			}
			program = strings.ReplaceAll(program, "2379", port)
			file := servertest.WriteFile(t, t.TempDir(), "hello."+name, []byte(program))
			out, err := exec.CommandContext(t.Context(), command[0], append(command[1:], file)...).CombinedOutput()
			if err != nil || string(out) != "hello from "+language+"\n" {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}
