package launch

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync/atomic"
	"syscall"

	"holdfast/internal/testkit/hardware"
)

// defaultName is the name of a member without the flag --name.
const defaultName = "default"

// A Member is a server with its directory and addresses, over all its runs. Changes of its fields take effect at the
// next Start. A literal with Server and Dir runs any other program. Start must not run beside other methods.
type Member struct {
	Server         Server
	Name, Dir      string
	Client, Peer   string // host and port at which it listens
	InitialCluster string
	State          string // "new" or "existing"
	Flags          []string
	TLS            *TLS      // nil without TLS
	Network        *Network  // in which it runs
	Output         io.Writer // if it is nil, the output is appended to LogPath

	*Process // the latest run; nil before the first

	pid            atomic.Int64   // of the latest run, for the relays
	relay          *Relay         // at which the other members reach Peer, or nil
	filter         *callFilter    // or nil
	group          uint32         // by which the firewall of a shared network knows its packets, or 0
	device         *hardware.Disk // or nil
	user, password string         // for the calls of this package
	listed         bool           // InitialCluster is the value of --peers
	observer       bool           // that list marks it
	site           int            // members of one site reach each other without a delay
}

// NewMember returns the only member of a cluster, with free ports. It does not run yet, and dir may have data.
func NewMember(s Server, dir string) (*Member, error) {
	m := &Member{Server: s, Name: defaultName, Dir: dir, State: "new"}
	var err error
	if m.Client, err = FreeAddress(); err != nil {
		return nil, err
	}
	if m.Peer, err = FreeAddress(); err != nil {
		Release(m.Client)
		return nil, err
	}
	m.InitialCluster = m.entry()
	return m, nil
}

func (m *Member) String() string {
	if m.Name == "" || m.Name == defaultName {
		return m.Server.Name
	}
	return m.Server.Name + " " + m.Name
}

// ClientURL returns the URL at which the member serves clients.
func (m *Member) ClientURL() string { return urlOf(m.Client, m.TLS != nil) }

// PeerURL returns the URL at which the member listens for other members.
func (m *Member) PeerURL() string { return urlOf(m.Peer, m.TLS != nil && m.TLS.Mutual) }

// AdvertisedPeerURL returns the URL to which other members connect.
func (m *Member) AdvertisedPeerURL() string {
	return urlOf(m.advertisedPeer(), m.TLS != nil && m.TLS.Mutual)
}

func (m *Member) advertisedPeer() string {
	if m.relay != nil {
		return m.relay.Address
	}
	return m.Peer
}

func urlOf(address string, secure bool) string {
	if secure {
		return "https://" + address
	}
	return "http://" + address
}

// entry returns the member's part of an initial cluster.
func (m *Member) entry() string {
	entry := m.Name + "=" + m.AdvertisedPeerURL()
	if m.observer {
		entry += ":observer"
	}
	return entry
}

// RecoverArgs returns the arguments of "holdfast recover" with the member's settings and more flags.
func (m *Member) RecoverArgs(flags ...string) []string {
	return slices.Concat([]string{"recover"}, m.placeFlags(), m.Flags, flags)
}

// Relay returns the relay through which the other members reach this one, or nil.
func (m *Member) Relay() *Relay { return m.relay }

// Start starts a process, and does not wait until it answers.
func (m *Member) Start() error {
	if m.Running() {
		return fmt.Errorf("%s runs already", m)
	}
	line := slices.Concat(m.Server.Command(m), m.Flags)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Stdout, cmd.Stderr = m.Output, m.Output
	if m.Output == nil {
		log, err := openLog(m.LogPath())
		if err != nil {
			return err
		}
		defer log.Close()
		cmd.Stdout, cmd.Stderr = log, log
	}
	if m.group != 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(os.Getuid()), Gid: m.group}}
	}
	if m.relay != nil {
		if err := m.relay.Listen(); err != nil {
			return err
		}
	}
	p, err := start(cmd, m.Network, m.filter)
	if err != nil {
		return fmt.Errorf("start %s: %w", m, err)
	}
	m.Process = p
	m.pid.Store(int64(cmd.Process.Pid))
	return nil
}

// Running reports whether a process of the member runs.
func (m *Member) Running() bool { return m.Process != nil && m.Process.Running() }

// Pid returns the id of the latest process, or 0.
func (m *Member) Pid() int { return int(m.pid.Load()) }

// Kill ends the process with SIGKILL, if there is one, and waits for that.
func (m *Member) Kill() {
	// The others may connect as soon as their connections end. Without a relay, the kernel would refuse them.
	if m.relay != nil {
		m.relay.Refuse()
	}
	if m.Process != nil {
		m.Process.Kill()
	}
}

// Stop ends the process with a signal, if one runs, and waits for that. Unlike End, it accepts that the process dies
// of the signal, because etcd ends by raising it again.
func (m *Member) Stop(signal syscall.Signal) error {
	defer m.Kill()
	if signal == syscall.SIGKILL || !m.Running() {
		return nil
	}
	if err := m.End(signal); err != nil && m.Cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != signal {
		return fmt.Errorf("%s after the signal %q: %w\n%s", m, signal, err, m.LogTail())
	}
	return nil
}

// Close ends the process as Process.Close does, if there is one. The member keeps its data and its ports.
func (m *Member) Close() {
	if m.Process != nil {
		m.Process.Close()
	}
}

// LogPath returns the file with the output of all runs.
func (m *Member) LogPath() string { return m.Dir + ".log" }

// Log returns the content of that file. It is empty before the first run, and if Output is set.
func (m *Member) Log() string {
	log, _ := os.ReadFile(m.LogPath())
	return string(log)
}

// LogTail returns the end of Log.
func (m *Member) LogTail() string {
	log := m.Log()
	return log[max(0, len(log)-4096):]
}

// checkRuns returns an error that says why the member does not run, or nil.
func (m *Member) checkRuns() error {
	switch {
	case m.Process == nil:
		return fmt.Errorf("%s was not started", m)
	case !m.Running():
		return fmt.Errorf("%s has ended by itself: %v\n%s", m, m.Cmd.ProcessState, m.LogTail())
	}
	return nil
}
