package keyspace

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
)

// maxVariableBytes is the length of the longest NAME=VALUE with which Linux starts a program.
const maxVariableBytes = 128<<10 - 1

// commandFor returns the command of a watch for one event. A key or value that is too long for its variable leaves that
// unset, which a command can tell from an empty text: that has quotes. The value is then the standard input.
func (w *watcher) commandFor(command []string, revision int64, e *clientv3.Event) *exec.Cmd {
	run := exec.CommandContext(w.client.Ctx(), command[0], command[1:]...)
	run.Stdout, run.Stderr = w.cmd.OutOrStdout(), w.cmd.ErrOrStderr()
	run.Env = append(os.Environ(),
		fmt.Sprintf("ETCD_WATCH_REVISION=%d", revision), fmt.Sprintf("ETCD_WATCH_EVENT_TYPE=%q", e.Type))
	set := func(name string, text []byte) bool {
		variable := fmt.Sprintf("%s=%q", name, text)
		if len(variable) <= maxVariableBytes {
			run.Env = append(run.Env, variable)
			return true
		}
		run.Env = slices.DeleteFunc(run.Env, func(inherited string) bool { return strings.HasPrefix(inherited, name+"=") })
		return false
	}
	if !set("ETCD_WATCH_KEY", e.Kv.GetKey()) {
		cmdline.Warn(w.cmd, "a key of %d bytes is too long for ETCD_WATCH_KEY, which is not set.", len(e.Kv.Key))
	}
	if !set("ETCD_WATCH_VALUE", e.Kv.GetValue()) {
		cmdline.Warn(w.cmd, "the value of %.200q is too long for ETCD_WATCH_VALUE, which is not set; "+
			"the command gets it as its standard input.", e.Kv.Key)
		run.Stdin = bytes.NewReader(e.Kv.Value)
	}
	return run
}
