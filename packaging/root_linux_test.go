// Package packaging holds the tests of what a release installs: they build the packages, and
// install them on a Debian that they make for that out of the one at hand.
package packaging

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// The variables of the process that a test runs again in: the directory of the packages, and an
// empty one for the root directory.
const (
	packagesVariable = "TEST_PACKAGES"
	rootVariable     = "TEST_ROOT"
)

// inRoot reports whether the test runs in a root directory of its own. If not, it runs the test
// again there, with the packages of a release in /packages, in a process that has mounts, processes
// and a network of its own: what is installed and started there leaves the machine as it is, and
// ends with that process.
func inRoot(t *testing.T) bool {
	t.Helper()
	if base := os.Getenv(rootVariable); base != "" {
		makeRoot(t, base, os.Getenv(packagesVariable))
		return true
	}
	if os.Geteuid() != 0 {
		t.Skip("only root can install packages")
	}
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip("this is no Debian")
	}
	again := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	again.Env = append(os.Environ(), packagesVariable+"="+packages(t), rootVariable+"="+t.TempDir())
	again.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWNET,
		Pdeathsig:  syscall.SIGKILL,
	}
	out, err := again.CombinedOutput()
	switch {
	case errors.Is(err, syscall.EPERM):
		t.Skipf("this machine lets nobody make namespaces: %v", err)
	case err != nil:
		t.Fatalf("%v\n%s", err, out)
	case strings.Contains(string(out), "--- SKIP"):
		t.Skipf("%s", out)
	}
	return false
}

// makeRoot makes the root directory in base and moves the process into it. /usr, /etc and dpkg's
// database are those of the machine, with all changes kept in memory; everything else begins empty.
func makeRoot(t *testing.T, base, packages string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must(unix.Mount("tmpfs", base, "tmpfs", 0, ""))
	root := filepath.Join(base, "root")
	for _, dir := range []string{"dev", "proc", "packages", "run", "var/lib", "var/log", "var/tmp", "tmp"} {
		must(os.MkdirAll(filepath.Join(root, dir), 0o755))
	}
	must(unix.Mount(root, root, "", unix.MS_BIND, "")) // so that / is a mount there too
	changed := []string{"usr", "etc", "var/lib/dpkg"}
	for _, dir := range []string{"bin", "sbin", "lib", "lib32", "lib64", "libx32"} {
		if target, err := os.Readlink("/" + dir); err == nil {
			must(os.Symlink(target, filepath.Join(root, dir)))
		} else if _, err := os.Stat("/" + dir); err == nil {
			changed = append(changed, dir)
		}
	}
	for i, dir := range changed {
		upper, work := filepath.Join(base, fmt.Sprint("upper", i)), filepath.Join(base, fmt.Sprint("work", i))
		for _, d := range []string{upper, work, filepath.Join(root, dir)} {
			must(os.MkdirAll(d, 0o755))
		}
		layers := fmt.Sprintf("lowerdir=/%s,upperdir=%s,workdir=%s", dir, upper, work)
		if err := unix.Mount("overlay", filepath.Join(root, dir), "overlay", 0, layers); err != nil {
			t.Skipf("this system gives no root directory of its own: %v", err)
		}
	}
	must(unix.Mount("/dev", filepath.Join(root, "dev"), "", unix.MS_BIND, ""))
	must(unix.Mount("proc", filepath.Join(root, "proc"), "proc", 0, ""))
	must(unix.Mount(packages, filepath.Join(root, "packages"), "", unix.MS_BIND, ""))
	must(os.Chmod(filepath.Join(root, "tmp"), os.ModeSticky|0o777))
	must(unix.Chroot(root))
	must(os.Chdir("/"))
	os.Clearenv()
	for name, value := range map[string]string{"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C.UTF-8"} {
		must(os.Setenv(name, value))
	}
}

// run runs a command and returns what it says.
func run(t *testing.T, command ...string) string {
	t.Helper()
	out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, out)
	}
	return string(out)
}
