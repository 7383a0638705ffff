package packaging

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
)

const (
	packagedUnit = "/usr/lib/systemd/system/holdfast.service"
	dataFile     = "/var/lib/holdfast/data"
	settingsFile = "/etc/default/holdfast"
)

var built struct {
	sync.Once
	binary string
	dir    string
	err    error
}

func TestMain(m *testing.M) {
	built.binary = os.Getenv("HOLDFAST_BINARY")
	_ = os.Unsetenv("HOLDFAST_BINARY") // a member would warn that it is no setting
	code := m.Run()
	if built.dir != "" {
		_ = os.RemoveAll(built.dir)
	}
	os.Exit(code)
}

// packages returns a directory with the packages of two versions, 1.0.0 and 1.1.0, made of the same
// binary: the one that HOLDFAST_BINARY names, else one that is built once.
func packages(t *testing.T) string {
	t.Helper()
	built.Do(func() {
		if built.dir, built.err = os.MkdirTemp("", "holdfast-packages-"); built.err != nil {
			return
		}
		binary := built.binary
		if binary == "" {
			binary = filepath.Join(built.dir, "holdfast")
			built.err = build("", "../scripts/build.sh", binary)
		}
		for _, version := range []string{"1.0.0", "1.1.0"} {
			if built.err == nil {
				built.err = build(version, "../scripts/release.sh", "packages", built.dir, binary)
			}
		}
	})
	if built.err != nil {
		t.Fatal(built.err)
	}
	return built.dir
}

func build(version string, command ...string) error {
	c := exec.Command(command[0], command[1:]...)
	c.Env = append(os.Environ(), "VERSION="+version)
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(command, " "), err, out)
	}
	return nil
}

// install installs a version of the package holdfast, and returns what dpkg says.
func install(t *testing.T, version string) string {
	t.Helper()
	files, err := filepath.Glob("/packages/holdfast_" + version + "_*.deb")
	if err != nil || len(files) != 1 {
		t.Fatalf("the packages of version %s are %q, %v", version, files, err)
	}
	return run(t, "dpkg", "--install", files[0])
}

func says(t *testing.T, what, said string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(said, part) {
			t.Errorf("%s does not say %q:\n%s", what, part, said)
		}
	}
}

// configure adds a setting and a file of data, and returns a function that checks that both are still there.
func configure(t *testing.T) (kept func()) {
	t.Helper()
	run(t, "sh", "-c", "echo HOLDFAST_NAME=own | tee -a "+settingsFile+" "+dataFile)
	return func() {
		t.Helper()
		run(t, "grep", "-xFf", dataFile, settingsFile)
	}
}

// TestInstall: the package is installed, configured, upgraded, removed and purged, and neither
// settings nor data are lost. "make systemd" runs the service.
func TestInstall(t *testing.T) {
	if !inRoot(t) {
		return
	}
	says(t, "the installation", install(t, "1.0.0"), "not started", "systemctl enable --now holdfast")
	for path, mode := range map[string]os.FileMode{"/var/lib/holdfast": os.ModeDir | 0o700, settingsFile: 0o600, "/usr/bin/holdfast": 0o755} {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if owner := info.Sys().(*syscall.Stat_t).Uid; info.Mode() != mode || (owner == 0) != (path != "/var/lib/holdfast") {
			t.Errorf("%s has the mode %v and belongs to %d", path, info.Mode(), owner)
		}
	}
	const firstSettings = "/etc/holdfast/holdfast.env"
	says(t, "a first installation", run(t, "cat", firstSettings), "HOLDFAST_AUTO_COMPACTION_RETENTION=1h")
	run(t, "rm", firstSettings) // as in an installation of an earlier release
	says(t, "bash", run(t, "bash", "-c", ". /usr/share/bash-completion/completions/holdfast; complete -p holdfast"), "__start_holdfast")
	says(t, "the manual page of serve", run(t, "gzip", "-dc", "/usr/share/man/man1/holdfast-serve.1.gz"), `\-\-initial\-cluster`)
	if verify, err := exec.LookPath("systemd-analyze"); err == nil {
		if said := run(t, verify, "verify", "--man=no", packagedUnit); strings.Contains(said, "holdfast") {
			t.Errorf("systemd says of the unit: %s", said)
		}
	}

	if conffiles := run(t, "dpkg-query", "--show", "--showformat=${Conffiles}", "holdfast"); conffiles != "" {
		t.Errorf("an upgrade may ask about%s", conffiles)
	}
	kept := configure(t)
	install(t, "1.1.0")
	says(t, "the removal", run(t, "dpkg", "--remove", "holdfast"), "stays in /var/lib/holdfast")
	kept()
	says(t, "purging", run(t, "dpkg", "--purge", "holdfast"), "stays in /var/lib/holdfast")
	if _, err := os.Stat(settingsFile); !os.IsNotExist(err) {
		t.Errorf("%s is still there after purging: %v", settingsFile, err)
	}
	install(t, "1.1.0")
	if _, err := os.Stat(firstSettings); !os.IsNotExist(err) {
		t.Errorf("an upgrade, or an installation beside data, has turned compaction on: %v", err)
	}
	run(t, "ls", dataFile, settingsFile)
}

// TestEtcdNames: the second package gives the binary etcd's names, and does not stand beside etcd's
// own packages.
func TestEtcdNames(t *testing.T) {
	if !inRoot(t) {
		return
	}
	install(t, "1.0.0")
	const names = "/packages/holdfast-etcd_1.0.0_all.deb"
	for _, theirs := range []string{"etcd-client", "etcd-server"} {
		if exec.Command("dpkg", "--status", theirs).Run() != nil {
			t.Skip("it needs etcd's packages: apt install etcd-client etcd-server")
		}
		if out, err := exec.Command("dpkg", "--install", names).CombinedOutput(); err == nil {
			t.Errorf("it is installed beside %s:\n%s", theirs, out)
		}
		run(t, "dpkg", "--force-depends", "--purge", theirs)
	}
	run(t, "dpkg", "--install", names)
	says(t, "etcd", run(t, "etcd", "--version"), "Holdfast Version:")
	says(t, "etcdctl", run(t, "etcdctl", "version"), "holdfast version:")
	says(t, "etcdutl", run(t, "etcdutl", "version"), "oldfast")
}
