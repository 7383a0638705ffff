package daemon

import (
	"context"
	"fmt"
	"sync"
	"time"

	"holdfast/internal/cluster/survey"
	"holdfast/internal/config"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/member"
	"holdfast/internal/storage/datadir"
)

// Founding says how an empty member without --peers founds its cluster. With the zero value a majority of the first
// members is enough, as in etcd. Then two members that have lost their disks can serve an empty store.
type Founding struct {
	// NeedsAll makes the member wait until all first members answer that they are empty, or a running one expects it.
	NeedsAll bool
	// Waits, if not nil, is called once when that wait has lasted for foundersPatience.
	Waits func()
}

const (
	// foundersPatience is long enough for members that are started together to find each other.
	foundersPatience = 5 * time.Second
	// foundersInterval is the pause between two surveys of a member that waits for the other first members.
	foundersInterval = 250 * time.Millisecond
)

// checkMisreadDirectory refuses to start an empty member beside the data that release 0.1.0 has stored under the same
// settings. It must run before the data directory is created, because mv would then move the data into that directory.
func (m *Member) checkMisreadDirectory() error {
	own := m.config.DataDir
	for _, other := range m.config.MisreadDataDirs() {
		if found, _ := datadir.HasData(m.fs, other); !found {
			continue
		}
		if found, err := datadir.HasData(m.fs, own); found || err != nil {
			return err
		}
		return fmt.Errorf("%q has no data, but release 0.1.0 read these settings as %q, which has: rename that "+
			"directory to %[1]q, which must not exist, or set data-dir to it, in the configuration file if there is "+
			"one; for an empty store, set data-dir to %[3]q", own, other, own+"/")
	}
	return nil
}

// checkFounding returns an error if a mistake in the settings forbids this member to found a cluster. s are those of
// its survey.
func (m *Member) checkFounding(s *survey.Settings) error {
	c := &m.config
	if err := c.CheckFounding(); err != nil || len(s.Peers) > 0 || !c.HasDefaultDataDir() {
		return err
	}
	var ids []ident.MemberID
	for _, token := range []string{c.InitialClusterToken, config.Default(c.Program).InitialClusterToken} {
		if _, made, err := member.Genesis(token, []member.Member{{PeerURLs: s.URLs}}); err == nil {
			ids = append(ids, made[0].ID)
		}
	}
	if other := datadir.StoppedSoleMember(m.fs, c.DataDir, s.URLs, ids); other != "" {
		return fmt.Errorf("no new cluster is created in %s, because %s has the data of a stopped member with the same "+
			"peer URL, and the default directory depends on --name: give --data-dir=%[2]s for that data, or "+
			"--data-dir=%[1]s for an empty store", c.DataDir, other)
	}
	return nil
}

// announceEmpty makes the peer ports tell the other first members that this one is empty, until end is called. It also
// makes s wait for their answers. It does nothing if a majority is enough.
func (m *Member) announceEmpty(s *survey.Starter, list []config.InitialMember) (end func()) {
	if !m.founding.NeedsAll || len(list) == 1 {
		return func() {}
	}
	for _, one := range list {
		if one.Name != m.config.Name {
			s.Awaited = append(s.Awaited, survey.Founder{Name: one.Name, URLs: config.URLStrings(one.PeerURLs)})
		}
	}
	announce, end := m.peerPorts.serveEarly()
	announce(survey.Status{Attempt: s.Attempt, URL: s.URLs[0]})
	return end
}

// awaitFounders asks the other first members until their answers allow this one to found the cluster, or forbid it.
func (m *Member) awaitFounders(ctx context.Context, s *survey.Starter, d survey.Directory) (v survey.Verdict, err error) {
	waits := func() {}
	if m.founding.Waits != nil {
		waits = sync.OnceFunc(m.founding.Waits)
	}
	for begun := time.Now(); ; throttle.Sleep(ctx, foundersInterval) {
		answers := survey.Ask(ctx, s.Network, d, s.Settings)
		if ctx.Err() != nil { // a survey that was cut short has seen nothing
			return v, fmt.Errorf("start: %w", context.Cause(ctx))
		}
		if v, err = s.Judge(d, answers); err != nil || v.Action != survey.Wait {
			return v, err
		}
		s.Waiting(v.Reason())
		if time.Since(begun) >= foundersPatience {
			waits()
		}
	}
}
