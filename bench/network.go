package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// A network is a network namespace with only a loopback interface. The rows that drop packets run their members and
// clients in one, so that their firewall rules concern nothing else on the machine. nil is the machine's own network.
type network struct{ namespace *os.File }

// firstGroup is the group id of the first member in a network. The firewall tells the senders of packets apart by
// their groups, and marks each packet with it.
const firstGroup = 61000

// newNetwork returns a network in which no packet is dropped yet. The caller closes its namespace.
func newNetwork() (*network, error) {
	n := &network{}
	err := onOwnThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		n.namespace, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("make a network namespace, which needs root: %w", err)
	}
	rules := "add table ip bench; add chain ip bench in { type filter hook input priority 0; }; add chain ip bench out { type filter hook output priority 0; }"
	for group := firstGroup; group < firstGroup+clusterSize; group++ {
		rules += fmt.Sprintf("; add rule ip bench out meta skgid %d meta mark set %[1]d", group)
	}
	if err := errors.Join(n.run("ip", "link", "set", "lo", "up"), n.run("nft", rules)); err != nil {
		return nil, errors.Join(fmt.Errorf("%w (apt install iproute2 nftables)", err), n.namespace.Close())
	}
	return n, nil
}

// onOwnThread calls f on a thread that ends afterwards, so that no other goroutine gets what f has changed about it.
func onOwnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- f()
	}()
	return <-done
}

// enter moves the calling goroutine into the network until it ends. Its sockets and processes stay there.
func (n *network) enter() error {
	if n == nil {
		return nil
	}
	runtime.LockOSThread()
	return unix.Setns(int(n.namespace.Fd()), unix.CLONE_NEWNET)
}

// run runs a program in the network, which must not be nil.
func (n *network) run(program string, args ...string) error {
	namespace := int(n.namespace.Fd())
	return onOwnThread(func() error {
		if err := unix.Setns(namespace, unix.CLONE_NEWNET); err != nil {
			return err
		}
		if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", program, err, out)
		}
		return nil
	})
}

// drop drops the packets that meet one of nft's conditions. They are dropped on arrival, so their sender does not know.
func (n *network) drop(conditions ...string) error {
	return n.run("nft", "add rule ip bench in "+strings.Join(conditions, " drop; add rule ip bench in ")+" drop")
}

// dial connects to an IP address and port in the network.
func (n *network) dial(ctx context.Context, address string) (conn net.Conn, err error) {
	dial := func() error {
		if err = n.enter(); err == nil {
			conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
		}
		return err
	}
	if n == nil {
		err = dial()
	} else {
		err = onOwnThread(dial)
	}
	return conn, err
}
