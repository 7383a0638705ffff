package shell

import (
	"strings"
	"testing"
)

// A new member of a list also serves its own machine, as the others do. The note on differences is a comment.
func TestCommandOfListedMember(t *testing.T) {
	m := Member{Name: "d", PeerURLs: []string{"https://10.0.0.4:2380"}, SecretFile: "secret",
		Shared: []string{"--peers=10.0.0.1,10.0.0.4"}, Differing: []string{"--audit-log"}}
	line, _ := m.Command()
	for _, want := range []string{"//10.0.0.4:2379,http://127.0.0.1:2379", "\n# The members differ in --audit-log"} {
		if !strings.Contains(line, want) || strings.Contains(line, "--initial-cluster=") {
			t.Errorf("want %q in:\n%s", want, line)
		}
	}
}
