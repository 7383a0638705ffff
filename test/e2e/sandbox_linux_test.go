package e2e

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"unsafe"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/sys/unix"

	"holdfast/internal/daemon"
	"holdfast/internal/testkit/servertest"
)

// forbidNetlink makes the kernel refuse netlink sockets to this process, as systemd's
// RestrictAddressFamilies= does. It cannot be undone.
func forbidNetlink() error {
	const refused = unix.SECCOMP_RET_ERRNO | uint32(unix.EAFNOSUPPORT)
	load := func(offset uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}
	}
	unless := func(value uint32, skip uint8) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: value, Jf: skip}
	}
	program := []unix.SockFilter{
		load(0), unless(unix.SYS_SOCKET, 3), // number of the system call
		load(16), unless(unix.AF_NETLINK, 1), // low half of its first argument
		{Code: unix.BPF_RET | unix.BPF_K, K: refused},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	filter := unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	const allThreads = unix.SECCOMP_FILTER_FLAG_TSYNC
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, allThreads, uintptr(unsafe.Pointer(&filter))); errno != 0 {
		return errno
	}
	return nil
}

// TestSandbox checks a member that is not allowed to list the addresses of its machine. It must log
// a warning that its generated certificate lacks them, and how to fix that. When it is started
// outside of the sandbox, it must replace the certificate. The sandbox is a separate process.
func TestSandbox(t *testing.T) {
	t.Parallel()
	dir := os.Getenv("TEST_SANDBOX")
	if dir == "" {
		dir = filepath.Join(t.TempDir(), "data")
		inside := exec.Command(os.Args[0], "-test.run=^TestSandbox$", "-test.v")
		inside.Env = append(os.Environ(), "TEST_SANDBOX="+dir)
		out, err := inside.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if strings.Contains(string(out), "--- SKIP") {
			t.Skipf("%s", out)
		}
		before, _ := servertest.CertificateIn(t, filepath.Join(dir, "fixtures", "client", "cert.pem"))
		core, logged := observer.New(zap.WarnLevel)
		m := start(t, everywhere(dir), daemon.Options{Logger: zap.New(core)})
		after, _ := servertest.CertificateIn(t, m.TrustFile())
		if all := logged.FilterMessageSnippet("lacks the IP addresses"); all.Len() != 0 {
			t.Errorf("it complains outside of the sandbox: %v", all.All())
		}
		if reachable(t) && (len(after.IPAddresses) <= len(before.IPAddresses) || after.CheckSignatureFrom(before) != nil) {
			t.Errorf("the certificate names %v after %v", after.IPAddresses, before.IPAddresses)
		}
		return
	}
	if err := forbidNetlink(); err != nil {
		t.Skipf("this system has no such sandbox: %v", err)
	}
	core, logged := observer.New(zap.WarnLevel)
	start(t, everywhere(dir), daemon.Options{Logger: zap.New(core)})
	warnings := logged.FilterMessageSnippet("lacks the IP addresses").All()
	if len(warnings) != 1 || !strings.Contains(fmt.Sprint(warnings[0].ContextMap()["error"]), "AF_NETLINK in RestrictAddressFamilies=") {
		t.Errorf("it does not say once what is missing and what to do: %v", warnings)
	}
}

// everywhere returns the configuration of a member whose certificate is valid for all addresses of
// the machine. It only listens on the loopback interface.
func everywhere(dir string) daemon.Config {
	c := settings()
	c.DataDir = dir
	c.ListenClientURLs = []url.URL{{Scheme: "https", Host: "127.0.0.1:0"}}
	c.AdvertiseClientURLs = []url.URL{{Scheme: "https", Host: "0.0.0.0:1"}}
	c.AutoTLS = true
	return c
}

// reachable reports whether the machine has an address outside the loopback interface.
func reachable(t *testing.T) bool {
	t.Helper()
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range addresses {
		if n, ok := a.(*net.IPNet); ok && !n.IP.IsLoopback() {
			return true
		}
	}
	return false
}
