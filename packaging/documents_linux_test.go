package packaging

import (
	"debug/buildinfo"
	"runtime"
	"strings"
	"testing"
)

// TestDocuments: the package has the manual of its binary. The package and the image have the licence of each module
// that the linker has recorded in the binary.
func TestDocuments(t *testing.T) {
	if !inRoot(t) {
		return
	}
	const documents = "/usr/share/doc/holdfast"
	install(t, "1.0.0")
	run(t, "/usr/bin/holdfast", "man", "--html", "--dir=/run/manual")
	run(t, "diff", "--recursive", "/run/manual", documents+"/manual")

	// Nothing listens in this namespace, so no member can serve the page.
	advice := run(t, "sh", "-c", "/usr/bin/holdfast status --endpoints=127.0.0.1:1 --command-timeout=1s || true")
	says(t, "status", advice, "file://"+documents+"/manual/operations/troubleshooting.html#no-member-answers")

	info, err := buildinfo.ReadFile("/usr/bin/holdfast")
	if err != nil {
		t.Fatal(err)
	}
	names := []string{"holdfast", "Go"}
	for _, module := range info.Deps {
		names = append(names, module.Path+" "+module.Version)
	}
	for _, root := range []string{"", "/packages/image/" + runtime.GOARCH + "/root"} {
		file := root + documents + "/copyright"
		text := run(t, "cat", file)
		for _, name := range names {
			if !strings.Contains(text, "=\n"+name+": ") {
				t.Errorf("%s lacks the licence of %s", file, name)
			}
		}
	}
}
