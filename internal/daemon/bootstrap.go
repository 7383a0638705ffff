package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/discovery"
	"holdfast/internal/config"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/member"
	"holdfast/internal/storage/datadir"
)

const (
	// resolveTimeout is the time limit for resolving the names in URLs that should be the same, as in etcd.
	resolveTimeout = 30 * time.Second
	// peerQueryTimeout is how long a member of a new cluster waits for answers of the others.
	peerQueryTimeout = time.Second
	// joinTimeout is how long a joining member asks the others, which may not know it yet.
	joinTimeout = 10 * time.Second
	// reconnectWindow is how long other members may take to reconnect after this member has opened its peer ports.
	reconnectWindow = 1500 * time.Millisecond
)

// bootstrap returns how a member with an empty directory starts: as one of the configured or discovered
// members of a new cluster, or as a member of an existing one. With --peers, the answers of the others decide.
func (m *Member) bootstrap(ctx context.Context, dir *datadir.Dir) (b wiring.Bootstrap, err error) {
	m.bootstrapped = true
	m.startup.setStep("asking the other members for their member lists", true)
	defer m.startup.setStep(openingStore, false)
	c := &m.config
	if c.ForceNewCluster && (len(c.InitialCluster) != 1 || c.InitialClusterState == "existing") {
		return b, fmt.Errorf("--force-new-cluster is set, but %s has no member data to start the cluster from; check --data-dir", c.DataDir)
	}
	if err := m.openPeerPorts(); err != nil {
		return b, err
	}
	if err := m.preparePeerTLS(); err != nil {
		return b, err
	}
	if m.list != nil {
		return m.enter(ctx, dir)
	}
	b.Token = c.InitialClusterToken
	self := config.InitialMember{Name: c.Name, PeerURLs: c.InitialAdvertisePeerURLs}
	switch {
	case c.DiscoverySRV != "":
		b.Members, err = discovery.FromDNS(ctx, m.resolver(), discovery.DNS{Domain: c.DiscoverySRV, Suffix: c.DiscoverySRVName, Self: self})
	case len(c.DiscoveryEndpoints) > 0:
		b.Token, b.Members, err = m.discover(ctx, self)
	default:
		b.Members = c.InitialCluster
	}
	if err != nil {
		return b, err
	}
	checked := *c
	checked.InitialCluster = b.Members
	err = checked.CheckBootstrapWith(func(listed, advertised []url.URL) string {
		limited, cancel := context.WithTimeout(ctx, resolveTimeout)
		defer cancel()
		return discovery.Difference(limited, m.resolver(), listed, advertised)
	})
	if err != nil {
		return b, err
	}
	if c.InitialClusterState == "existing" {
		b.Join.Cluster, b.Join.Member, err = m.join(ctx, b.Members)
		b.Members = nil
		return b, err
	}
	answers := m.queryPeers(ctx, b.Members, peerQueryTimeout)
	b.Token = m.chooseClusterToken(answers, b.Token, b.Members)
	if err := m.checkNotBootstrapped(answers, b.Token, b.Members); err != nil {
		return b, errors.Join(err, recordWitnesses(dir, answers, err))
	}
	if err := checkWitnesses(dir, answers); err != nil || len(c.Follow) == 0 {
		return b, err
	}
	err = m.bootstrapFollower(ctx, &b, slices.MinFunc(b.Members, func(a, b config.InitialMember) int { return cmp.Compare(a.Name, b.Name) }))
	return b, err
}

func (m *Member) resolver() discovery.Resolver {
	if m.env.Resolver != nil {
		return m.env.Resolver
	}
	return net.DefaultResolver
}

// register finds the members through another cluster, with a discovery token.
func (m *Member) register(ctx context.Context, token string, self config.InitialMember) ([]config.InitialMember, error) {
	c := &m.config
	_, id, err := identityOf(token, []config.InitialMember{self}, c.Name)
	if err != nil {
		return nil, err
	}
	return discovery.Register(ctx, discovery.Registry{
		Endpoints: c.DiscoveryEndpoints, Token: token,
		DialTimeout: c.DiscoveryDialTimeout, RequestTimeout: c.DiscoveryRequestTimeout,
		KeepAliveTime: c.DiscoveryKeepAliveTime, KeepAliveTimeout: c.DiscoveryKeepAliveTimeout,
		InsecureTransport: c.DiscoveryInsecureTransport, InsecureSkipVerify: c.DiscoveryInsecureSkipVerify,
		CertFile: c.DiscoveryCertFile, KeyFile: c.DiscoveryKeyFile, CAFile: c.DiscoveryCAFile,
		User: c.DiscoveryUser, Password: c.DiscoveryPassword,
		Logger: m.logger.Named("discovery"),
	}, id.String(), self)
}

// identityOf derives the ids of a new cluster and of its member with this name from a token and a list of members.
func identityOf(token string, list []config.InitialMember, name string) (cluster ident.ClusterID, id ident.MemberID, err error) {
	var members []member.Member
	for _, i := range list {
		members = append(members, member.Member{Name: i.Name, PeerURLs: config.URLStrings(i.PeerURLs)})
	}
	cluster, members, err = member.Genesis(token, members)
	if err != nil {
		return 0, 0, err
	}
	for _, one := range members {
		if one.Name == name {
			id = one.ID
		}
	}
	return cluster, id, nil
}

// peerResponse is the answer from a peer URL.
type peerResponse struct {
	url     url.URL
	members membersResponse
	err     error
}

// queryPeers asks all peer URLs concurrently, except those of this member.
func (m *Member) queryPeers(ctx context.Context, list []config.InitialMember, timeout time.Duration) []peerResponse {
	urls := discovery.Peers(list, m.config.Name)
	all := make([]peerResponse, len(urls))
	var asked sync.WaitGroup
	for i, u := range urls {
		asked.Go(func() {
			page, err := m.fetchMembers(ctx, u, timeout)
			all[i] = peerResponse{u, page, err}
		})
	}
	asked.Wait()
	return all
}

// checkNotBootstrapped checks the members that are running already. It returns an error if one of them belongs
// to another cluster, or knows that this member has run before. In that case, this member has lost
// its data, and must not start again without the writes that it has acknowledged. It does not wait
// for members that do not answer, because at the first start there may be none.
func (m *Member) checkNotBootstrapped(answers []peerResponse, token string, list []config.InitialMember) error {
	cluster, id, err := identityOf(token, list, m.config.Name)
	if err != nil {
		return err
	}
	for _, a := range answers {
		if errors.Is(a.err, errEtcdPeer) {
			return a.err
		}
		if a.err != nil {
			continue
		}
		if a.members.Cluster != cluster.String() {
			return fmt.Errorf("the member at %s belongs to the cluster %s, but --initial-cluster and --initial-cluster-token of this member make "+
				"the cluster %v: they must be the same on all members of a new cluster; to join an existing cluster, add this member "+
				"(holdfast member add) and start it with --initial-cluster-state=existing", a.url.String(), a.members.Cluster, cluster)
		}
		if slices.Contains(a.members.Removed, id.String()) {
			return hasRunError{fmt.Errorf("the member at %s says that this member (%v) was removed from the cluster: add it again (holdfast member add), "+
				"and start it with --initial-cluster-state=existing", a.url.String(), id)}
		}
		for _, one := range a.members.Members {
			if one.ID == id.String() && (one.HasRun || len(one.ClientURLs) > 0) {
				return hasRunError{alreadyBootstrappedError(a.url, id, m.config.DataDir)}
			}
		}
	}
	return nil
}

// checkSameRestore checks the other members of a restored cluster that has never had a leader. Members that were restored to
// different states have the same member ids and different cluster ids, so they would never talk to each other. This makes the one
// that starts later say why, and stop before it serves.
func (m *Member) checkSameRestore(ctx context.Context) error {
	if m.bootstrapped || m.node.Applied().Position.Index > 1 {
		return nil
	}
	id := m.node.Identity
	var others []config.InitialMember
	for _, one := range m.node.Replica.Machine().Members() {
		for _, text := range one.PeerURLs {
			if u, err := url.Parse(text); err == nil && one.ID != id.Member {
				others = append(others, config.InitialMember{PeerURLs: []url.URL{*u}})
			}
		}
	}
	for _, a := range m.queryPeers(ctx, others, peerQueryTimeout) {
		listed := slices.ContainsFunc(a.members.Members, func(p memberInfo) bool { return p.ID == id.Member.String() })
		if a.err == nil && listed && a.members.Cluster != id.Cluster.String() {
			return fmt.Errorf("the member at %s was restored to a different state than this one (cluster %s, and %v here), or is still part of the old "+
				"cluster: restore all members with the commands that \"holdfast restore\" has printed for the first", a.url.String(), a.members.Cluster, id.Cluster)
		}
	}
	return nil
}

// awaitFormerPeers delays serving clients in a new cluster with one member. The directory may have been
// emptied, and the initial cluster may not list the members that have joined later. They reconnect
// soon, and what they report ends this member (transport.ErrDataLost). Without the delay, clients
// would find an empty store. There is no delay if only this machine can reach the peer URLs.
func (m *Member) awaitFormerPeers(ctx context.Context) error {
	elsewhere := slices.ContainsFunc(m.config.InitialAdvertisePeerURLs, func(u url.URL) bool {
		ip := net.ParseIP(u.Hostname())
		return u.Hostname() != "" && u.Hostname() != "localhost" && (ip == nil || !ip.IsLoopback() && !ip.IsUnspecified())
	})
	if !m.bootstrapped || !elsewhere || len(m.node.Replica.Machine().Members()) != 1 {
		return nil
	}
	select {
	case <-time.After(time.Until(m.peersOpened.Add(reconnectWindow))):
		return nil
	case <-m.node.Failed():
		return m.node.Status().Failed
	case <-ctx.Done():
		return fmt.Errorf("start: %w", context.Cause(ctx))
	}
}

// alreadyBootstrappedError refuses a member that starts with an empty directory although the peer at knows it has run.
func alreadyBootstrappedError(at url.URL, id ident.MemberID, dir string) error {
	return fmt.Errorf("the member at %s says that this member (%v) has run before, but its data is not in %s: bring the data back or correct --data-dir; "+
		"if it is lost, replace the member (holdfast member replace %v), because a member that has lost acknowledged writes must not rejoin", at.String(), id, dir, id)
}

// join asks the members of an existing cluster for the id of this member. Each of them may not have applied the change
// that adds this member yet. So join asks all of them, and repeats this for some time.
func (m *Member) join(ctx context.Context, list []config.InitialMember) (ident.ClusterID, ident.MemberID, error) {
	limited, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	for {
		cluster, id, err := m.joinOnce(limited, list)
		if _, ok := errors.AsType[*transientError](err); !ok {
			return cluster, id, err
		}
		if !throttle.Sleep(limited, peerQueryTimeout/2) {
			return 0, 0, err
		}
	}
}

// transientError is an error that may disappear after some time.
type transientError struct{ error }

func transientErrorf(format string, args ...any) error {
	return &transientError{fmt.Errorf(format, args...)}
}

// joinOnce asks the listed peers for the ids of the cluster and this member. If none answers, the error is transient.
func (m *Member) joinOnce(ctx context.Context, list []config.InitialMember) (ident.ClusterID, ident.MemberID, error) {
	answers := m.queryPeers(ctx, list, joinTimeout)
	var failures []string
	var refused error
	for _, a := range answers {
		if errors.Is(a.err, errEtcdPeer) {
			return 0, 0, a.err
		}
		if a.err != nil {
			failures = append(failures, a.err.Error())
			continue
		}
		cluster, id, err := m.findSelf(ctx, a, list)
		if err == nil {
			m.logger.Info("joining the cluster", zap.Stringer("cluster", cluster), zap.Stringer("member", id), zap.String("said-by", a.url.String()))
			return cluster, id, nil
		}
		refused = err
	}
	switch {
	case refused != nil:
		return 0, 0, refused
	case len(answers) == 0:
		return 0, 0, errors.New("--initial-cluster-state is existing, but --initial-cluster lists this member alone: list the members of the cluster to join, including this one")
	}
	return 0, 0, transientErrorf("--initial-cluster-state is existing, but no other member of --initial-cluster answers: %s; list running members, "+
		"or use --initial-cluster-state=new to create a cluster", strings.Join(failures, "; "))
}

// findSelf finds this member in another member's list by its peer URLs. That list must match the configured one.
func (m *Member) findSelf(ctx context.Context, a peerResponse, list []config.InitialMember) (ident.ClusterID, ident.MemberID, error) {
	me, _ := config.FindMember(list, m.config.Name)
	var mine *memberInfo
	left := slices.Clone(list)
	var unlisted []string
	for i, one := range a.members.Members {
		at := slices.IndexFunc(left, func(l config.InitialMember) bool { return m.sameURLs(ctx, l.PeerURLs, one.PeerURLs) })
		if at < 0 {
			unlisted = append(unlisted, strings.Join(one.PeerURLs, ","))
			continue
		}
		if left[at].Name == me.Name {
			mine = &a.members.Members[i]
		}
		left = slices.Delete(left, at, at+1)
	}
	at := a.url.String()
	switch {
	case mine == nil:
		return 0, 0, transientErrorf("the member at %s knows no member with this one's peer URLs (%s): add it first with \"%s\", or "+
			"correct --initial-cluster", at, config.FormatURLs(me.PeerURLs), shell.Command("holdfast", "member", "add", me.Name, "--peer-urls="+config.FormatURLs(me.PeerURLs)))
	case len(unlisted) > 0:
		return 0, 0, transientErrorf("--initial-cluster lists %d members, but the cluster has %d: %s is missing from the list; list all members, "+
			"including this one", len(list), len(a.members.Members), strings.Join(unlisted, " and "))
	case len(left) > 0:
		return 0, 0, transientErrorf("--initial-cluster lists %d members, but the cluster has %d: %s is not one of them; list the members of the cluster, "+
			"including this one", len(list), len(a.members.Members), config.FormatMembers(left))
	}
	cluster, err := strconv.ParseUint(a.members.Cluster, 16, 64)
	if err != nil {
		return 0, 0, fmt.Errorf("the member at %s reports the invalid cluster ID %q", at, a.members.Cluster)
	}
	id, err := strconv.ParseUint(mine.ID, 16, 64)
	if err != nil || id == 0 {
		return 0, 0, fmt.Errorf("the member at %s reports the invalid ID %q for this member", at, mine.ID)
	}
	if mine.HasRun || mine.Name != "" || len(mine.ClientURLs) > 0 {
		return 0, 0, alreadyBootstrappedError(a.url, ident.MemberID(id), m.config.DataDir)
	}
	return ident.ClusterID(cluster), ident.MemberID(id), nil
}

// sameURLs reports whether two lists have the same addresses. It only resolves names if the texts differ.
func (m *Member) sameURLs(ctx context.Context, listed []url.URL, known []string) bool {
	if slices.Equal(slices.Sorted(slices.Values(config.URLStrings(listed))), slices.Sorted(slices.Values(known))) {
		return true
	}
	var others []url.URL
	for _, text := range known {
		u, err := url.Parse(text)
		if err != nil {
			return false
		}
		others = append(others, *u)
	}
	limited, cancel := context.WithTimeout(ctx, peerQueryTimeout)
	defer cancel()
	return discovery.Difference(limited, m.resolver(), listed, others) == ""
}

// logIgnoredBootstrapFlags logs the first-start settings that are ignored because the data directory has a member.
func (m *Member) logIgnoredBootstrapFlags() {
	if m.bootstrapped {
		return
	}
	c, id := &m.config, m.core.Dir().Identity()
	if c.Source("initial-cluster") != config.FromDefault && c.InitialClusterState == "new" {
		cluster, _, err := identityOf(c.InitialClusterToken, c.InitialCluster, c.Name)
		before, _, _ := identityOf(cmp.Or(c.EarlierToken(), c.InitialClusterToken), c.InitialCluster, c.Name)
		if err == nil && cluster != id.Cluster && before != id.Cluster {
			m.logger.Info("the data directory holds a member already; --initial-cluster, --initial-cluster-token and --initial-cluster-state are ignored",
				zap.Stringer("cluster", id.Cluster), zap.Stringer("member", id.Member), zap.Stringer("cluster-of-the-settings", cluster))
		}
	}
	if c.Discovers() {
		m.logger.Warn("discovery is not used: the data directory holds a member already", zap.Stringer("cluster", id.Cluster), zap.Stringer("member", id.Member))
	}
}
