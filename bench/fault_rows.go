package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// faultGroup is the name of the group of rows in which one of three members half lives, and the prefix of their names.
const faultGroup = "fault"

// A fault is something that happens to a cluster and lasts. The first member of the cluster is the leader.
type fault struct {
	name    string
	label   string   // in the chart
	calls   []uint32 // the system calls that it may hold
	packets bool     // it drops packets, which needs a network of its own
	fills   bool     // it fills a disk, so each member needs its own
	spends  bool     // the matrix then writes more than that disk has left
	members int      // of the cluster; 0 means clusterSize
	begin   func(c *cluster) error
}

var syncCalls = []uint32{unix.SYS_FSYNC, unix.SYS_FDATASYNC}

// faultRows returns a row for each fault.
func faultRows() (list []row) {
	for _, f := range faults() {
		list = append(list, row{name: faultGroup + "-" + f.name, measure: f.measure, extra: true})
	}
	return list
}

// member returns the position of the member whose clients suffer most.
func (f fault) member() int {
	if strings.Contains(f.label, "follower") || f.name == "one-link" {
		return 1
	}
	return 0
}

// faults returns the faults of the rows and of the matrix.
func faults() (list []fault) {
	add := func(name, label string, f fault) {
		f.name, f.label = name, label
		list = append(list, f)
	}
	add("leader-log", "the leader's log stalls", diskFault(0, logFolders, time.Hour, syncCalls...))
	add("follower-log", "a follower's log stalls", diskFault(1, logFolders, time.Hour, syncCalls...))
	add("leader-store", "the leader's store stalls", diskFault(0, storeFolders, time.Hour, unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_PREAD64))
	add("follower-store", "a follower's store stalls", diskFault(1, storeFolders, time.Hour, unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_PREAD64))
	add("leader-cut", "the leader is cut off", packetFault(func(a, b, c *server) []string { return []string{link(a, b), link(a, c), link(b, a), link(c, a)} }))
	add("follower-cut", "a follower is cut off", packetFault(func(a, b, c *server) []string { return []string{link(b, a), link(b, c), link(a, b), link(c, b)} }))
	add("leader-no-send", "the leader cannot send", packetFault(func(a, b, c *server) []string { return []string{link(a, b), link(a, c)} }))
	add("leader-no-receive", "the leader cannot receive", packetFault(func(a, b, c *server) []string { return []string{link(b, a), link(c, a)} }))
	add("one-link", "one link is cut", packetFault(func(a, b, _ *server) []string { return []string{link(a, b), link(b, a)} }))
	add("slow-syncs", "syncs take 300 ms", diskFault(0, logFolders, 300*time.Millisecond, syncCalls...))
	add("loss", "15 % of packets are lost", linkFault(0, "numgen random mod 100 < 15"))
	add("follower-loss", "a follower loses 15 % of packets", linkFault(1, "numgen random mod 100 < 15"))
	add("leader-mtu", "the leader has a wrong MTU", mtuFault(0))
	add("follower-mtu", "a follower has a wrong MTU", mtuFault(1))
	add("full-disk", "a follower's disk is full", fault{fills: true, begin: fillDisk})
	add("paused", "the leader is paused", fault{begin: func(c *cluster) error {
		p := c.members[0].process.Process
		c.heal = func() error { return p.Signal(syscall.SIGCONT) }
		return p.Signal(syscall.SIGSTOP)
	}})
	add("vanished", "the leader vanishes", packetFault(func(a, _, _ *server) []string {
		ports := fmt.Sprintf("{ %s, %s }", portOf(a.peer), portOf(a.client))
		return []string{fmt.Sprint("meta mark ", a.group), "tcp dport " + ports, "tcp sport " + ports}
	}))
	return list
}

// packetFault drops the packets that meet the conditions, which get the leader and the two followers.
func packetFault(conditions func(leader, follower, third *server) []string) fault {
	return fault{packets: true, begin: func(c *cluster) error {
		c.heal = func() error { return c.members[0].network.run("nft", "flush chain ip bench in") }
		return c.members[0].network.drop(conditions(c.members[0], c.members[1], c.members[2])...)
	}}
}

// linkFault drops the packets between the leader (0) or a follower (1) and the others that meet a condition.
func linkFault(member int, condition string) fault {
	return packetFault(func(a, b, c *server) (lost []string) {
		if member == 1 {
			a, b = b, a
		}
		for _, packets := range []string{link(a, b), link(a, c), link(b, a), link(c, a), "tcp sport " + portOf(a.peer)} {
			lost = append(lost, packets+" "+condition)
		}
		return lost
	})
}

// mtuFault drops a member's large packets. Another client writes large values, because those of the application would pass.
func mtuFault(member int) fault {
	return fault{packets: true, begin: func(c *cluster) error {
		client, err := c.applicationClient()
		if err != nil {
			return err
		}
		go func() {
			defer client.Close()
			for client.Ctx().Err() == nil {
				select {
				case <-c.members[member].ended:
					return
				case <-time.After(100 * time.Millisecond):
				}
				ctx, cancel := context.WithTimeout(context.Background(), applicationTimeout)
				_, _ = client.Put(ctx, "large", strings.Repeat("x", 4000)) // only the application is measured
				cancel()
			}
		}()
		err = linkFault(member, "meta length > 1400").begin(c)
		heal := c.heal
		c.heal = func() error {
			_ = client.Close() // ends the writes
			return heal()
		}
		return err
	}}
}

// fillDisk leaves 10 MB free on the file system of a follower.
func fillDisk(c *cluster) error {
	dir := c.members[1].dir
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return err
	}
	file, err := os.Create(filepath.Join(dir, "ballast"))
	if err != nil {
		return err
	}
	defer file.Close()
	c.heal = func() error { return os.Remove(file.Name()) }
	return unix.Fallocate(int(file.Fd()), 0, 0, int64(disk.Bavail)*disk.Bsize-10e6)
}

// link returns the condition for the packets that a member sends on its own connections to another. The packets of a
// socket that its process has closed have no mark, but they still carry what was not acknowledged.
func link(from, to *server) string {
	return fmt.Sprintf("meta mark { 0, %d } tcp dport %s", from.group, portOf(to.peer))
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address) // freeAddress has made it
	return port
}

// The beginnings of the paths of the log and of the store in a data directory, for Holdfast and for etcd. etcd maps its
// store into memory, so only its syncs can be held.
var (
	logFolders   = []string{"log/", "member/wal/"}
	storeFolders = []string{"store-", "member/snap/"}
)

// diskFault holds a member's system calls for the files in some folders, each for a time.
func diskFault(member int, folders []string, each time.Duration, calls ...uint32) fault {
	return fault{calls: calls, begin: func(c *cluster) error {
		v := c.members[member]
		dir, err := filepath.EvalSymlinks(v.dir)
		healed := make(chan struct{})
		c.heal = func() error {
			close(healed)
			return nil
		}
		hold := func(n *callNotice) {
			path, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", n.thread, n.args[0]))
			if slices.ContainsFunc(folders, func(folder string) bool { return strings.HasPrefix(path, dir+"/"+folder) }) {
				select {
				case <-time.After(each):
				case <-healed:
				case <-v.ended:
				}
			}
		}
		v.disk.hold.Store(&hold)
		return err
	}}
}

// A faultyDisk lets a member's system calls go on at once, until hold is set.
type faultyDisk struct {
	calls []uint32
	hold  atomic.Pointer[func(*callNotice)]
}

// around calls f such that the processes that it starts use the disk.
func (d *faultyDisk) around(f func() error) error {
	return withHeldCalls(d.calls, func(n *callNotice, _ time.Time) {
		if hold := d.hold.Load(); hold != nil {
			(*hold)(n)
		}
	}, f)
}

// measure starts a cluster, and runs an application while the fault begins and lasts.
func (f fault) measure(ctx context.Context, t *trial) (figures []figure, err error) {
	err = f.withCluster(ctx, t, func(c *cluster) error {
		figures, err = runApplication(ctx, t, c, f.label, func() error { return f.begin(c) })
		return err
	})
	return figures, err
}

// withCluster calls use with a new cluster to which the fault can happen.
func (f fault) withCluster(ctx context.Context, t *trial, use func(*cluster) error) (err error) {
	if t.heldCalls, t.ownDisks = f.calls, f.fills; f.packets {
		if t.network, err = newNetwork(); err != nil {
			return err
		}
		defer t.network.namespace.Close()
	}
	c, err := t.startMembers(ctx, cmp.Or(f.members, clusterSize))
	if err != nil {
		return err
	}
	defer c.kill()
	if slices.Contains(f.calls, unix.SYS_PREAD64) {
		if err := c.fillAndRestart(ctx, t.scale.Preload); err != nil {
			return err
		}
	}
	if err := c.leaderFirst(ctx); err != nil {
		return err
	}
	if err := use(c); err != nil {
		return fmt.Errorf("%w\n%s", err, c.members[0].logTail())
	}
	return nil
}

// fillAndRestart writes keys and restarts each member, so that the members must read those keys from their stores.
func (c *cluster) fillAndRestart(ctx context.Context, keys int) error {
	if _, err := fillUp(keys).run(ctx, c.members[0]); err != nil {
		return err
	}
	for _, v := range c.members {
		if err := v.stop(syscall.SIGTERM); err != nil {
			return err
		}
		if _, err := v.again(ctx); err != nil {
			return err
		}
	}
	return nil
}
