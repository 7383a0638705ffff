package leadertask

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"

	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/clock"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// Versions decides whether the cluster may move to a later machine version, which selects the commands and formats of
// the replicated state machine.
//
// An existing cluster keeps its version until an operator raises it, so that an upgrade can be undone.
// A new cluster begins with the newest version that all its members support. Its members may have
// different builds and must create the same store, so that store has the oldest version. The founding
// members raise it once, when they first see all others connected. A founding member may also start
// for the first time when an older release has run the cluster without it. That cluster is not new.
type Versions struct {
	c      VersionsConfig
	target atomic.Uint32 // VersionsConfig.NewCluster until the cluster has its first version, then 0
	// interim is the version that RaiseForRecovery has asked for, or 0. It is not yet the cluster's first version.
	interim atomic.Uint32
}

// VersionsConfig is what NewVersions needs.
type VersionsConfig struct {
	Node   *node.Node
	Logger *zap.Logger
	Latest uint32 // the newest version that this member supports
	// NewCluster is the newest version of the build that created this member in a new cluster. It is 0
	// if the member has joined, or if the cluster has its first version.
	NewCluster uint32
	// Begun is called once, when the new cluster has its first version. NewCluster must be 0 at later starts.
	Begun func() error
}

// NewVersions returns a Versions.
func NewVersions(c VersionsConfig) *Versions {
	v := &Versions{c: c}
	v.target.Store(c.NewCluster)
	return v
}

// New reports whether the cluster is new and still waits for its first version.
func (v *Versions) New() bool { return v.target.Load() != 0 }

// Run gives a new cluster its first version. It returns when that is done or ctx ends.
func (v *Versions) Run(ctx context.Context) {
	for v.Begin(ctx); v.New() && ctx.Err() == nil; v.Begin(ctx) {
		_ = clock.Sleep(ctx, v.c.Node.Clock, interval)
	}
}

// Begin gives a new cluster its first version, if every member is connected now.
func (v *Versions) Begin(ctx context.Context) {
	target := v.target.Load()
	if target == 0 {
		return
	}
	if err := v.begin(ctx, target); err != nil && ctx.Err() == nil {
		v.c.Logger.Info("could not set the machine version of the new cluster; will retry", zap.Error(err))
	}
}

// begin gives a new cluster the first version of its state machine: the newest that all members support, up to target.
// It does nothing while Supported is 0, which means that some member's version is unknown.
func (v *Versions) begin(ctx context.Context, target uint32) error {
	n := v.c.Node
	if v.isBeforeFirst(v.current()) {
		if v.Status().Supported() == 0 {
			return nil
		}
		// The cluster may have got its first version while this member was away.
		if err := n.ReadIndex(ctx); err != nil {
			return err
		}
		status := v.Status()
		if status.Supported() == 0 {
			return nil
		}
		if to := min(target, status.Supported()); v.isBeforeFirst(status.Current) && to > status.Current && !v.existing(status) {
			payload := command.AppendVersionRaise(nil, &command.VersionRaise{Version: to})
			if _, err := n.Propose(ctx, command.Command{Kind: command.KindVersionRaise, AuthRevision: command.ByMember, Payload: payload}); err != nil {
				return err
			}
		}
	}
	if !v.target.CompareAndSwap(target, 0) {
		return nil
	}
	v.c.Logger.Info("set the machine version of the new cluster", zap.Uint32("machine-version", v.current()))
	if err := v.c.Begun(); err != nil {
		v.c.Logger.Warn("could not record that the cluster is no longer new; the next start tries again", zap.Error(err))
	}
	return nil
}

// isBeforeFirst reports whether a new cluster has this version only until all its members are connected.
func (v *Versions) isBeforeFirst(version uint32) bool {
	return version == machine.Oldest() || version == v.interim.Load()
}

// RaiseForRecovery gives the cluster a version that has command.Recovery. It does not wait for absent members, because
// every release that members accept as a peer supports machine.PeersVersion. When they have come, Run takes a new
// cluster on to its first version.
func (v *Versions) RaiseForRecovery(ctx context.Context) error {
	if v.Begin(ctx); v.current() >= machine.RolesVersion {
		return nil
	}
	// If this member stops before the absent ones come, only an operator raises the version again. So it takes as much
	// as is safe.
	raise := command.VersionRaise{Version: max(machine.RolesVersion, min(v.target.Load(), machine.PeersVersion))}
	v.interim.Store(raise.Version) // before Run can see that version
	_, err := v.c.Node.Propose(ctx, command.Command{Kind: command.KindVersionRaise, AuthRevision: command.ByMember,
		Payload: command.AppendVersionRaise(nil, &raise)})
	return err
}

// existing reports whether a majority of the members say that the cluster is not new.
func (v *Versions) existing(status node.VersionStatus) bool {
	n, count := v.c.Node, 0
	for _, m := range status.Members {
		if hello, _ := n.Transport.Hello(m.ID); m.ID != n.Identity.Member && hello.Existing {
			count++
		}
	}
	return count > len(status.Members)/2
}

func (v *Versions) current() uint32 { return v.c.Node.Applied().MachineVersion }

// Require returns nil if the cluster has at least this version. Otherwise the error wraps
// node.ErrOldMachine and says what to do.
func (v *Versions) Require(ctx context.Context, version uint32) error {
	if v.current() >= version {
		return nil
	}
	v.Begin(ctx)
	// The version may have been raised through another member a moment ago.
	if err := v.c.Node.ReadIndex(ctx); err != nil {
		return err
	}
	return v.Lacks(version)
}

// Lacks returns nil if the state machine has at least this version, as far as this member has applied the log.
// Otherwise the error wraps node.ErrOldMachine and says what to do. Unlike Require, it does not ask the leader.
func (v *Versions) Lacks(version uint32) error {
	status := v.Status()
	if status.Current >= version {
		return nil
	}
	var missing []string
	for _, m := range status.Members {
		if v.New() && m.Latest == 0 {
			missing = append(missing, m.String())
		}
	}
	if missing != nil {
		return fmt.Errorf("%w: this needs version %d, which a new cluster gets when all members are connected; start %s",
			node.ErrOldMachine, version, strings.Join(missing, ", "))
	}
	return node.NeedsVersion(version, status.Current)
}

// Status returns the version of the cluster and what its members support, as this member knows them.
func (v *Versions) Status() node.VersionStatus {
	n := v.c.Node
	status := node.VersionStatus{Current: v.current()}
	for _, m := range n.Replica.Machine().Members() {
		one := node.MemberVersion{ID: m.ID, Name: m.Name, Observer: m.Observer}
		if m.ID == n.Identity.Member {
			one.Latest = v.c.Latest
		} else if _, connected := n.Transport.Active(m.ID); connected {
			// An absent member may start again with an older build, so its last hello does not count.
			hello, _ := n.Transport.Hello(m.ID)
			one.Latest, one.Release = hello.MachineMax, hello.Version
		}
		status.Members = append(status.Members, one)
	}
	return status
}
