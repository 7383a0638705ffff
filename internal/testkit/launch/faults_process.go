package launch

import (
	"context"
	"syscall"
)

func pause(position int) Fault {
	return Fault{Hits: position, begin: func(_ context.Context, c *Cluster) (*Outage, error) {
		m := c.Members[position]
		if err := m.checkRuns(); err != nil {
			return nil, err
		}
		return &Outage{heal: func() error { return m.Signal(syscall.SIGCONT) }}, m.Signal(syscall.SIGSTOP)
	}}
}

// end ends members with a signal. None of them may have ended by itself.
func end(signal syscall.Signal, positions ...int) Fault {
	return Fault{Hits: positions[0], begin: func(_ context.Context, c *Cluster) (*Outage, error) {
		members := c.at(positions)
		for _, m := range members {
			if err := m.checkRuns(); err != nil {
				return nil, err
			}
			if err := m.Stop(signal); err != nil {
				return nil, err
			}
		}
		return &Outage{heal: func() error { return startStopped(members) }}, nil
	}}
}
