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
	settingsFile = "/etc/default/holdfast"
	endpoint     = "--endpoints=127.0.0.1:2379" // of the network that the test has for itself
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
			built.err = build("", "go", "-C", "..", "build", "-ldflags=-s -w", "-o", binary, "./cmd/holdfast")
		}
		if built.err == nil {
			built.err = build("", "cp", "testdata/released.service", built.dir)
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

// systemctl lets the package see a running systemd, and puts a program in the place of systemctl,
// which would not reach one. It notes how it was called, and says that no service runs. calls
// returns the notes.
func systemctl(t *testing.T) (calls func() string) {
	t.Helper()
	const notes = "/run/systemctl"
	script := "#!/bin/sh\necho \"$*\" >>" + notes + "\ncase \"$*\" in *is-active*) exit 3 ;; esac\n"
	if err := os.MkdirAll("/run/systemd/system", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove("/usr/bin/systemctl"); err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	if err := os.WriteFile("/usr/bin/systemctl", []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return func() string {
		text, _ := os.ReadFile(notes)
		_ = os.Remove(notes)
		return string(text)
	}
}

func says(t *testing.T, what, said string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(said, part) {
			t.Errorf("%s does not say %q:\n%s", what, part, said)
		}
	}
}

// TestInstall: the package is installed, configured, started, upgraded, removed and purged. It
// starts nothing by itself, and neither settings nor data are lost.
func TestInstall(t *testing.T) {
	if !inRoot(t) {
		return
	}
	calls := systemctl(t)
	says(t, "the installation", install(t, "1.0.0"), "not started", "systemctl enable --now holdfast")
	if called := calls(); strings.Contains(called, "start") || strings.Contains(called, "enable") {
		t.Errorf("the installation starts something: %s", called)
	}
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

	stop := readUnit(t, packagedUnit).start(t)
	run(t, "holdfast", "put", endpoint, "greeting", "hello")
	file, err := os.OpenFile(settingsFile, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := file.WriteString("HOLDFAST_LISTEN_CLIENT_URLS=http://127.0.0.1:4379\n"); err != nil {
		t.Fatal(err)
	}
	_ = file.Close()
	install(t, "1.1.0") // while the member runs
	run(t, "holdfast", "get", endpoint, "greeting")
	stop()
	stop = readUnit(t, packagedUnit).start(t)
	says(t, "the upgraded member", run(t, "holdfast", "get", "--endpoints=127.0.0.1:4379", "greeting"), "hello")
	stop()

	calls()
	says(t, "the removal", run(t, "dpkg", "--remove", "holdfast"), "stays in /var/lib/holdfast")
	says(t, "systemctl", calls(), "disable --now holdfast.service")
	says(t, "purging", run(t, "dpkg", "--purge", "holdfast"), "stays in /var/lib/holdfast")
	if _, err := os.Stat(settingsFile); !os.IsNotExist(err) {
		t.Errorf("%s is still there after purging: %v", settingsFile, err)
	}
	install(t, "1.1.0")
	if _, err := os.Stat(firstSettings); !os.IsNotExist(err) {
		t.Errorf("an upgrade, or an installation beside data, has turned compaction on: %v", err)
	}
	stop = readUnit(t, packagedUnit).start(t)
	says(t, "the member that is installed anew", run(t, "holdfast", "get", endpoint, "greeting"), "hello")
	stop()
}

// TestEncryptedService: with the key that the settings file offers, the service encrypts its data and can still save a snapshot.
func TestEncryptedService(t *testing.T) {
	if !inRoot(t) {
		return
	}
	install(t, "1.0.0")
	run(t, "sh", "-ec", `sed -n 's/^# *holdfast key new/holdfast key new/p' `+settingsFile+` | sh -e; sed -i 's/^#HOLDFAST_ENCRYPTION_KEY/HOLDFAST_ENCRYPTION_KEY/' `+settingsFile)
	stop := readUnit(t, packagedUnit).start(t)
	defer stop()
	run(t, "holdfast", "put", endpoint, "greeting", "a secret value")
	run(t, "holdfast", "snapshot", "save", endpoint, "/tmp/plain.db")
	if found := run(t, "grep", "-rl", "a secret value", "/var/lib/holdfast", "/tmp/plain.db"); found != "/tmp/plain.db\n" {
		t.Errorf("the value is readable in:\n%s", found)
	}
}

// TestTakeOver: the package goes on with the data and the settings of a member that was installed
// by hand, with the unit of the first release.
func TestTakeOver(t *testing.T) {
	if !inRoot(t) {
		return
	}
	const ownUnit, ownSettings = "/etc/systemd/system/holdfast.service", "/etc/holdfast/holdfast.env"
	for _, command := range []string{
		"dpkg-deb --extract /packages/holdfast_1.0.0_*.deb /tmp/by-hand",
		"install /tmp/by-hand/usr/bin/holdfast /usr/bin/holdfast",
		"install -D -m 0644 /packages/released.service " + ownUnit,
		"install -d /etc/holdfast && echo HOLDFAST_LISTEN_CLIENT_URLS=http://127.0.0.1:4379 >" + ownSettings,
	} {
		run(t, "sh", "-c", command)
	}
	stop := readUnit(t, ownUnit).start(t)
	run(t, "holdfast", "put", "--endpoints=127.0.0.1:4379", "greeting", "hello")
	stop()

	says(t, "the installation", install(t, "1.1.0"), ownUnit+" is used instead")
	for _, path := range []string{ownUnit, packagedUnit} {
		stop := readUnit(t, path).start(t)
		says(t, "the member by "+path, run(t, "holdfast", "get", "--endpoints=127.0.0.1:4379", "greeting"), "hello")
		stop()
	}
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
			continue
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
