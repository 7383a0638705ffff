package packaging

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"strings"
	"syscall"
	"testing"
	"time"
)

// dynamicUser is an id out of the range that systemd takes for DynamicUser=yes.
const dynamicUser = 61999

// unit is a service's unit: the values of each setting.
type unit map[string][]string

func readUnit(t *testing.T, path string) unit {
	t.Helper()
	u := unit{}
	for _, line := range settings(t, path) {
		if name, value, ok := strings.Cut(line, "="); ok {
			u[name] = append(u[name], value)
		}
	}
	return u
}

// settings returns the lines of a unit or an environment file, without comments.
func settings(t *testing.T, path string) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' && line[0] != ';' {
			lines = append(lines, line)
		}
	}
	return lines
}

// start starts the service as systemd does by its unit, waits until it says that it is ready, and
// returns what stops it.
func (u unit) start(t *testing.T) (stop func()) {
	t.Helper()
	const socket = "/run/notify"
	_ = os.Remove(socket)
	notify, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer notify.Close()
	if err := os.Chmod(socket, 0o777); err != nil {
		t.Fatal(err)
	}
	uid, gid := u.owner(t)
	u.stateDirectory(t, uid, gid)
	for _, name := range u["RuntimeDirectory"] {
		run(t, "install", "-d", "-m", u["RuntimeDirectoryMode"][0], "-o", fmt.Sprint(uid), "-g", fmt.Sprint(gid), "/run/"+name)
	}
	words := strings.Fields(u["ExecStart"][0])
	c := exec.Command(words[0], words[1:]...)
	c.Env = append([]string{"PATH=" + os.Getenv("PATH"), "NOTIFY_SOCKET=" + socket}, u["Environment"]...)
	for _, file := range u["EnvironmentFile"] {
		name, optional := strings.CutPrefix(file, "-")
		if _, err := os.Stat(name); err != nil && optional {
			continue
		}
		c.Env = append(c.Env, settings(t, name)...)
	}
	c.Dir = "/"
	c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: gid}}
	var said strings.Builder
	c.Stdout, c.Stderr = &said, &said
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		_ = c.Wait()
		_ = notify.SetReadDeadline(time.Now())
		close(ended)
	}()
	_ = notify.SetReadDeadline(time.Now().Add(time.Minute))
	for message := make([]byte, 4096); ; {
		n, err := notify.Read(message)
		if err != nil {
			_ = c.Process.Kill()
			<-ended
			t.Fatalf("it does not become ready:\n%s", said.String())
		}
		if strings.Contains(string(message[:n]), "READY=1") {
			break
		}
	}
	return func() {
		_ = c.Process.Signal(syscall.SIGTERM)
		<-ended
	}
}

// owner returns the ids of the user that the service runs as, and of that user's group.
func (u unit) owner(t *testing.T) (uid, gid uint32) {
	t.Helper()
	if u["DynamicUser"] != nil {
		return dynamicUser, dynamicUser
	}
	account, err := user.Lookup(u["User"][0])
	if err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Sscan(account.Uid+" "+account.Gid, &uid, &gid); err != nil {
		t.Fatal(err)
	}
	return uid, gid
}

// stateDirectory does with StateDirectory= what systemd does: with DynamicUser=yes the directory
// lies in /var/lib/private, with a link in its place; a directory that a unit without it finds
// there is moved back. The service's user owns all of it. Only systemd closes /var/lib/private to
// everybody and opens a way in for the service.
func (u unit) stateDirectory(t *testing.T, uid, gid uint32) {
	t.Helper()
	name := u["StateDirectory"][0]
	public, private := "/var/lib/"+name, "/var/lib/private/"+name
	var commands [][]string
	_, err := os.Readlink(public)
	switch linked := err == nil; {
	case u["DynamicUser"] != nil && !linked:
		commands = [][]string{{"install", "-d", "/var/lib/private"}, {"install", "-d", "-m", "0700", private}, {"ln", "-s", "private/" + name, public}}
	case u["DynamicUser"] == nil && linked:
		commands = [][]string{{"rm", public}, {"mv", private, public}}
	}
	for _, c := range commands {
		run(t, c...)
	}
	run(t, "chown", "-R", fmt.Sprintf("%d:%d", uid, gid), public+"/")
}
