package launch

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"strings"

	"holdfast/internal/testkit/hardware"
)

// A Network is a network namespace. nil is the machine's own network.
type Network struct{ host *hardware.Host }

// Do calls f in the network. The sockets that f opens stay there, but its new goroutines are outside.
func (n *Network) Do(f func() error) error {
	if n == nil {
		return f()
	}
	return n.host.Do(f)
}

// Dial connects from the network to an IP address and port.
func (n *Network) Dial(ctx context.Context, address string) (conn net.Conn, err error) {
	err = n.Do(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
		return err
	})
	return conn, err
}

// Start starts cmd in the network, as the function Start does.
func (n *Network) Start(cmd *exec.Cmd) (*Process, error) { return start(cmd, n, nil) }

// Run runs a program in the network. An error includes its output.
func (n *Network) Run(program string, args ...string) error {
	_, err := n.output(program, args...)
	return err
}

func (n *Network) output(program string, args ...string) (string, error) {
	var out strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = &out, &out
	p, err := n.Start(cmd)
	if err == nil {
		err = p.Wait()
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", program, err, &out)
	}
	return out.String(), nil
}
