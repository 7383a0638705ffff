package client

import (
	"os"
	"strings"
	"testing"

	"holdfast/internal/cli/credfile"
	"holdfast/internal/testkit/servertest"
)

// TestCredentials checks C2 for credentials files.
func TestCredentials(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HOLDFASTCTL_COMMAND_TIMEOUT", "1m")
	t.Setenv("HOLDFASTCTL_DIAL_TIMEOUT", "1m")
	endpoint, cert, _ := startIdentityServer(t)
	ca, err := os.ReadFile(cert)
	if err != nil {
		t.Fatal(err)
	}
	// write returns the flag for a file that differs from a working one by change.
	write := func(change func(*credfile.File)) string {
		f := credfile.File{Addresses: []string{strings.TrimPrefix(endpoint, "https://")}, TLS: true, CA: ca,
			User: "ada", Password: "pass:word"}
		change(&f)
		text, err := f.Encode()
		if err != nil {
			t.Fatal(err)
		}
		return "--credentials=" + servertest.WriteFile(t, t.TempDir(), "ada.json", text)
	}
	nowhere := servertest.FreeAddress(t)
	good := write(func(*credfile.File) {})
	moved := write(func(f *credfile.File) { f.Addresses = []string{nowhere} })
	otherCA := write(func(f *credfile.File) { f.CA = servertest.NewAuthority(t).PEM })
	noPassword := write(func(f *credfile.File) { f.Password = "" })
	get := func(flags ...string) outcome { return holdfast("", append([]string{"get", "me"}, flags...)...) }
	const ada = "token of ada"

	get(good).is(t, 0, ada)
	get(moved, "--endpoints="+endpoint).is(t, 0, ada)
	get(otherCA, "--cacert="+cert).is(t, 0, ada)
	get(good, "--user=ada").is(t, 0, ada)
	get(good, "--password=wrong").is(t, 2, "authentication failed")
	get(good, "--user=bob").is(t, 1, "--password")
	get(good, "--auth-jwt-token=abc").is(t, 0, "abc")
	get(noPassword).is(t, 1, "--password")
	get("--credentials=missing.json").is(t, 128, "missing.json", "no such file")
	get("--credentials=").is(t, 128, "empty string")
	client("", "get", "me", good).is(t, 1, "unknown flag")

	holdfast("", "context", "save", "moved", moved, "--endpoints="+endpoint).is(t, 0)
	holdfast("", "context", "save", "ada", good).is(t, 0)
	get("--context=moved").is(t, 0, ada)
	get("--context=ada").is(t, 0, ada)
	get("--context=ada", good).is(t, 128, "give one of them")
	holdfast("", "context", "save", "other", "--endpoints="+nowhere, "--user=root:hush").is(t, 0)
	holdfast("", "context", "use", "other").is(t, 0)
	get(good).is(t, 0, ada)

	t.Setenv("HOLDFASTCTL_CREDENTIALS", strings.TrimPrefix(good, "--credentials="))
	get().is(t, 0, ada)
	holdfast("", "context", "list").is(t, 0, "HOLDFASTCTL_CREDENTIALS=", "is in effect")
	t.Setenv("HOLDFASTCTL_PASSWORD", "pass:word")
	get(noPassword).is(t, 0, ada)
	ofRoot := map[string]string{"ENDPOINTS": nowhere, "USER": "root", "PASSWORD": "hush", "CACERT": "x"}
	for name, value := range ofRoot {
		t.Setenv("HOLDFASTCTL_"+name, value)
	}
	get(good).is(t, 0, ada)
}
