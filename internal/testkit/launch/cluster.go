package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"holdfast/internal/testkit/hardware"
)

// Config describes a new cluster.
type Config struct {
	Server   Server
	Hardware Hardware
	Faults   []Fault // those that may begin later
	Size     int
	Dir      string   // gets a directory and a log for each member, such as etcd-m0; earlier data in those is removed
	Flags    []string // of each member
	TLS      *TLS

	// Listed gives the members --peers instead of --initial-cluster. They need a secret, as from NewSecret. The voters
	// of such a cluster share the main site, so Hardware.Links and Hardware.RoundTrip do not apply between them.
	Listed bool
	// Observers is the number of the last members of Size that the list marks. They share the second site.
	Observers int
}

// A Cluster has members and their hardware. One goroutine at a time may change it or begin and heal its faults.
type Cluster struct {
	Members []*Member // the caller may reorder them, and drop those that it has removed
	Network *Network  // of the clients

	config   Config
	needs    needs             // of all its faults
	sites    *hardware.Network // nil without named links
	relays   *relayGroup       // nil if the members connect directly
	made     []*Member         // all members that it has ever had
	cleanups []func() error    // Close calls them, the last one first
}

// The sites of a cluster with a list. Otherwise each member has its own.
const (
	mainSite = iota
	secondSite
)

// StartCluster returns a new cluster whose members answer.
func StartCluster(ctx context.Context, config Config) (*Cluster, error) {
	c, err := NewCluster(config)
	if err != nil {
		return nil, err
	}
	if err := c.Start(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// NewCluster returns a cluster whose members, m0 and so on, do not run yet. The caller closes it.
func NewCluster(config Config) (*Cluster, error) {
	if config.Size < 1 || config.Dir == "" || config.Server.Command == nil {
		return nil, errors.New("a cluster needs a server, a size and a directory")
	}
	if config.Observers != 0 && (!config.Listed || config.Observers < 0 || config.Observers >= config.Size) {
		return nil, errors.New("observers need a list, and a voter beside them")
	}
	if err := os.MkdirAll(config.Dir, 0o700); err != nil {
		return nil, err
	}
	c := &Cluster{config: config}
	for _, f := range config.Faults {
		c.needs |= f.needs
	}
	err := c.buildNetwork()
	for err == nil && len(c.Members) < config.Size {
		_, err = c.Add()
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	for _, m := range c.Members {
		m.InitialCluster, m.State = c.initialCluster(), "new"
	}
	return c, nil
}

// Add appends a member that can join the others. The caller announces it to them, and starts it.
func (c *Cluster) Add() (*Member, error) {
	number := len(c.made)
	name := fmt.Sprint("m", number)
	m, err := NewMember(c.config.Server, filepath.Join(c.config.Dir, c.config.Server.Name+"-"+name))
	if err != nil {
		return nil, err
	}
	m.Name, m.Flags, m.TLS = name, slices.Clone(c.config.Flags), c.config.TLS
	m.listed, m.site = c.config.Listed, number
	if m.listed {
		m.site = mainSite
		if m.observer = number >= c.config.Size-c.config.Observers; m.observer {
			m.site = secondSite
		}
	}
	c.made = append(c.made, m)
	m.user, m.password = c.made[0].user, c.made[0].password
	client, peer, dir := m.Client, m.Peer, m.Dir
	c.onClose(func() error {
		Release(client)
		Release(peer)
		return os.RemoveAll(dir)
	})
	if err := c.giveDisk(m, number); err != nil {
		return nil, err
	}
	if err := c.connect(m, number); err != nil {
		return nil, err
	}
	c.Members = append(c.Members, m)
	m.InitialCluster, m.State = c.initialCluster(), "existing"
	return m, nil
}

func (c *Cluster) initialCluster() string {
	var entries []string
	for _, m := range c.Members {
		entries = append(entries, m.entry())
	}
	return strings.Join(entries, ",")
}

// Start starts the members that do not run, and waits until all answer.
func (c *Cluster) Start(ctx context.Context) error {
	// The others may wait for a member that has ended, so its end is the error to report.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := startStopped(c.Members); err != nil {
		return err
	}
	results := make(chan error)
	for _, m := range c.Members {
		go func() { results <- m.Ready(ctx) }()
	}
	var first error
	for range c.Members {
		if err := <-results; err != nil && first == nil {
			first = err
			cancel()
		}
	}
	if first != nil {
		return first
	}
	return c.slowDownDisks()
}

func startStopped(members []*Member) error {
	for _, m := range members {
		if m.Running() {
			continue
		}
		if err := m.Start(); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) onClose(cleanup func() error) { c.cleanups = append(c.cleanups, cleanup) }

// Close ends the members, and removes their hardware and data. Their logs stay. A second call does nothing.
func (c *Cluster) Close() (err error) {
	for _, m := range c.made {
		m.Close()
	}
	for _, cleanup := range slices.Backward(c.cleanups) {
		err = errors.Join(err, cleanup())
	}
	c.cleanups = nil
	return err
}

// Endpoints returns the client URLs of the members.
func (c *Cluster) Endpoints() []string { return c.ClientConfig().Endpoints }

// Pids returns the ids of the members' latest processes.
func (c *Cluster) Pids() (pids []int) {
	for _, m := range c.Members {
		pids = append(pids, m.Pid())
	}
	return pids
}

// ClientConfig returns the configuration of a client of these members, or of all if none is given.
func (c *Cluster) ClientConfig(members ...*Member) clientv3.Config {
	if len(members) == 0 {
		members = c.Members
	}
	config := clientv3.Config{Logger: zap.NewNop()}
	config.DialOptions = []grpc.DialOption{grpc.WithContextDialer(c.Network.Dial)}
	for _, m := range members {
		config.Endpoints = append(config.Endpoints, m.ClientURL())
		if m.TLS != nil {
			config.TLS = m.TLS.Client
		}
	}
	return config
}

// LogIn sets the user for the calls that this package makes. Authentication must be enabled.
func (c *Cluster) LogIn(user, password string) {
	for _, m := range c.made {
		m.user, m.password = user, password
	}
}
