package robustness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"holdfast/internal/testkit/launch"
)

// A fault harms a cluster, and returns when it is over and all members run. a is the leader at its
// beginning, and b and c are the followers.
type fault struct {
	name string
	run  func(k *cluster, a, b, c *member)
}

var faults = []fault{
	{"kill-leader", func(_ *cluster, a, _, _ *member) { restart(syscall.SIGKILL, a) }},
	{"kill-follower", func(_ *cluster, _, b, _ *member) { restart(syscall.SIGKILL, b) }},
	{"kill-all", func(_ *cluster, a, b, c *member) { restart(syscall.SIGKILL, a, b, c) }},
	{"stop-leader", func(_ *cluster, a, _, _ *member) { restart(syscall.SIGTERM, a) }},
	{"snapshot", fallBehind},
	{"pause-leader", func(_ *cluster, a, _, _ *member) { pause(a) }},
	{"pause-follower", func(_ *cluster, _, b, _ *member) { pause(b) }},
	{"cut-leader", func(k *cluster, a, b, c *member) { k.drop(link(a, b), link(a, c), link(b, a), link(c, a)) }},
	{"cut-follower", func(k *cluster, a, b, c *member) { k.drop(link(b, a), link(b, c), link(a, b), link(c, b)) }},
	{"cut-one-link", func(k *cluster, a, b, _ *member) { k.drop(link(a, b), link(b, a)) }},
	{"leader-cannot-send", func(k *cluster, a, b, c *member) { k.drop(link(a, b), link(a, c)) }},
	{"leader-cannot-receive", func(k *cluster, a, b, c *member) { k.drop(link(b, a), link(c, a)) }},
	{"leader-loses-packets", func(k *cluster, a, b, c *member) {
		const some = " numgen random mod 100 < 15"
		k.drop(link(a, b)+some, link(a, c)+some, "tcp dport "+port(a.peer)+some, "tcp sport "+port(a.peer)+some)
	}},
	{"leader-vanishes", func(k *cluster, a, _, _ *member) {
		ports := fmt.Sprintf("{ %s, %s }", port(a.peer), port(a.client))
		k.drop(fmt.Sprint("meta mark ", a.group), "tcp dport "+ports, "tcp sport "+ports)
	}},
	{"leader-syncs-hang", func(k *cluster, a, _, _ *member) { k.delaySyncs(a, "3600s") }},
	{"follower-syncs-hang", func(k *cluster, _, b, _ *member) { k.delaySyncs(b, "3600s") }},
	{"leader-syncs-slowly", func(k *cluster, a, _, _ *member) { k.delaySyncs(a, "300ms") }},
	{"leader-sync-fails", func(k *cluster, a, _, _ *member) { k.failSync(a) }},
}

// last lets a fault last for a random time. Most faults last long enough for the members to react.
func last() { time.Sleep(200*time.Millisecond + rand.N(6*time.Second)) }

func restart(signal syscall.Signal, members ...*member) {
	for _, m := range members {
		m.end(signal)
	}
	time.Sleep(rand.N(2 * time.Second))
	for _, m := range members {
		m.start()
	}
}

// fallBehind keeps b down until the others have truncated their logs, so that it needs a snapshot.
// A member truncates only what its store has flushed, and a graceful stop flushes the store.
func fallBehind(k *cluster, a, b, c *member) {
	b.end(syscall.SIGKILL)
	k.awaitWrites(50, a, c)
	restart(syscall.SIGTERM, a, c)
	k.awaitWrites(50, a, c)
	last()
	b.start()
}

func pause(m *member) {
	check(m.t, m.process.Signal(syscall.SIGSTOP))
	last()
	check(m.t, m.process.Signal(syscall.SIGCONT))
}

// link returns nft's condition for the packets that a member sends on its own connections to
// another. The packets of a closed socket have no mark.
func link(from, to *member) string {
	return fmt.Sprintf("meta mark { 0, %d } tcp dport %s", from.group, port(to.peer))
}

// drop drops the packets that meet one of nft's conditions, for some time. They are dropped on
// arrival, so their sender does not know.
func (c *cluster) drop(conditions ...string) {
	table := fmt.Sprint("ip cluster", c.members[0].group)
	rules := "table " + table + " {\nchain out {\ntype filter hook output priority 0\n"
	for _, m := range c.members {
		rules += fmt.Sprintf("meta skgid %d meta mark set %[1]d\n", m.group)
	}
	rules += "}\nchain in {\ntype filter hook input priority 0\n" + strings.Join(conditions, " counter drop\n") + " counter drop\n}\n}"
	c.nft(rules)
	c.await("a dropped packet", func(context.Context) error {
		if strings.Count(c.nft("list table "+table), "packets 0 ") == len(conditions) {
			return errors.New("no rule has matched")
		}
		return nil
	})
	last()
	c.nft("delete table " + table)
}

func (c *cluster) nft(script string) string {
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script + "\n")
	output, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("nft: %v\n%s", err, output)
	}
	return string(output)
}

// delaySyncs delays each sync of a member, for some time.
func (c *cluster) delaySyncs(m *member, each string) {
	defer c.changeSyncs(m, "delay_enter="+each).Kill()
	last()
}

// failSync lets the syncs of a member fail. The member must then end by itself.
func (c *cluster) failSync(m *member) {
	defer c.changeSyncs(m, "error=EIO").Kill()
	c.await("the end of the member", func(context.Context) error {
		if m.process.Running() {
			return errors.New("it runs after a failed sync")
		}
		return nil
	})
	m.start()
}

// changeSyncs starts strace to inject a fault into a member's syncs, and waits for the first of
// them. The fault ends with the returned process.
func (c *cluster) changeSyncs(m *member, injection string) *launch.Process {
	const calls = "fsync,fdatasync"
	log := m.dir + ".strace"
	strace, err := launch.StartLogged(exec.Command("strace", "--follow-forks", "--trace="+calls, "--signal=none",
		"--inject="+calls+":"+injection, "--attach="+strconv.Itoa(m.process.Cmd.Process.Pid)), log)
	check(c.t, err)
	c.t.Cleanup(strace.Kill)
	c.await("a sync", func(context.Context) error {
		output, err := os.ReadFile(log)
		if err == nil && !strings.Contains(string(output), "sync(") {
			return fmt.Errorf("strace has seen none: %s", output)
		}
		return err
	})
	return strace
}
