package packaging

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// TestRPM: rpm installs and upgrades the package, and removes it without its data.
func TestRPM(t *testing.T) {
	if _, err := exec.LookPath("rpm"); err != nil {
		t.Skip("there is no rpm")
	}
	if !inRoot(t) {
		return
	}
	// The machines of "make systemd" are Debian's, so here a script notes the calls of systemctl.
	run(t, "sh", "-ec", `mkdir -p /run/systemd/system; printf '#!/bin/sh\necho "$*" >>/run/calls; [ "$2" != is-active ]' >/run/script
		install /run/script /usr/bin/systemctl`)
	rpm := func(words ...string) string {
		// Debian has the packages that this one needs, but not in rpm's database.
		return run(t, append([]string{"rpm", "--force-debian", "--nodeps"}, words...)...)
	}
	file := func(version string) string {
		files, err := filepath.Glob("/packages/holdfast-" + version + "-1.*.rpm")
		if err != nil || len(files) != 1 {
			t.Fatalf("the packages of version %s are %q, %v", version, files, err)
		}
		return files[0]
	}
	says(t, "the installation", rpm("--install", file("1.0.0")), "not started")
	says(t, "the licences", run(t, "rpm", "--query", "--licensefiles", "holdfast"), "/usr/share/doc/holdfast/copyright")
	run(t, "ls", "/usr/share/doc/holdfast/CHANGELOG.md")
	run(t, "ls", "/usr/share/doc/holdfast/copyright", "/usr/share/doc/holdfast/manual/operations/alerts.html")
	kept := configure(t)
	rpm("--upgrade", file("1.1.0"))
	kept()
	run(t, "sh", "-c", "! grep disable /run/calls")
	says(t, "the removal", rpm("--erase", "holdfast"), "stays in /var/lib/holdfast")
	says(t, "systemctl", run(t, "cat", "/run/calls"), "disable --now holdfast.service")
	run(t, "ls", dataFile)
}
