package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/config"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/tlsconf"
)

// Registry is a place in another Holdfast or etcd cluster where the members of a new cluster register:
//
//	/_etcd/registry/<token>/_config/size     number of members in the new cluster; written by its operator
//	/_etcd/registry/<token>/members/<id>     name=URL pairs of one member; written by the member
//
// The first keys to be created belong to the members. Later ones are refused.
type Registry struct {
	Settings *config.Config // those of --discovery-endpoints: how to connect and to log in there
	Token    string         // identifies the new cluster; not empty

	Logger *zap.Logger // nil logs nothing
	// Retry is the pause before the first repetition of a failed request. Each further pause is
	// twice as long, up to 256 times Retry. 0 means 2 seconds.
	Retry time.Duration
}

// maxSize is the largest accepted size of a cluster.
const maxSize = 1000

// maxRecordBytes is the largest size of a member's record.
const maxRecordBytes = 64 << 10

// Register writes this member's record into the registry, waits until all members of the new cluster have done so or
// ctx ends, and returns them ordered by name. Failed requests are repeated. id is the member's id, with which it finds
// its own record if it calls Register again.
func Register(ctx context.Context, r Registry, id string, self config.InitialMember) ([]config.InitialMember, error) {
	r.Logger, r.Retry = cmp.Or(r.Logger, zap.NewNop()), cmp.Or(r.Retry, 2*time.Second)
	client, err := r.open(ctx)
	if err != nil {
		return nil, fmt.Errorf("open a connection to --discovery-endpoints: %w", err)
	}
	defer client.Close()
	v := registration{Registry: r, client: client, id: id}
	// Read first, so that no record is written if the cluster is full or its size is unknown.
	if _, err := v.read(ctx); err != nil {
		return nil, err
	}
	put := clientv3.OpPut(v.memberKey(id), config.FormatMembers([]config.InitialMember{self}))
	if _, err := v.retry(ctx, "register this member", put); err != nil {
		return nil, err
	}
	for {
		s, err := v.read(ctx)
		if err != nil {
			return nil, err
		}
		if len(s.records) >= s.size {
			return v.members(s)
		}
		r.Logger.Info("waiting for the other members of the new cluster to register", zap.String("discovery-token", r.Token),
			zap.Int("size", s.size), zap.Int("registered", len(s.records)))
		if err := v.await(ctx, s.revision+1); err != nil {
			return nil, err
		}
	}
}

// open returns a client for the cluster that holds the registry. As in etcdctl, the user may be "name:password".
func (r *Registry) open(ctx context.Context) (*clientv3.Client, error) {
	s := r.Settings
	spec := clientv3.ConfigSpec{
		Endpoints:        s.DiscoveryEndpoints,
		RequestTimeout:   s.DiscoveryRequestTimeout,
		DialTimeout:      s.DiscoveryDialTimeout,
		KeepAliveTime:    s.DiscoveryKeepAliveTime,
		KeepAliveTimeout: s.DiscoveryKeepAliveTimeout,
		Secure: &clientv3.SecureConfig{
			Cert: s.DiscoveryCertFile, Key: s.DiscoveryKeyFile, Cacert: s.DiscoveryCAFile,
			InsecureTransport: s.DiscoveryInsecureTransport, InsecureSkipVerify: s.DiscoveryInsecureSkipVerify,
		},
	}
	if s.DiscoveryUser != "" {
		name, password, given := strings.Cut(s.DiscoveryUser, ":")
		if !given {
			password = s.DiscoveryPassword
		}
		spec.Auth = &clientv3.AuthConfig{Username: name, Password: password}
	}
	c, err := tlsconf.NewClientConfig(&spec, zap.NewNop())
	if err != nil {
		return nil, err
	}
	c.Context = ctx
	return clientv3.New(*c)
}

func (r *Registry) prefix() string { return "/_etcd/registry/" + r.Token + "/" }

func (r *Registry) memberKey(id string) string { return r.prefix() + "members/" + id }

// registration is a call of Register.
type registration struct {
	Registry
	client *clientv3.Client
	id     string
}

// registryState is the state of the registry at a revision. records are in the order of their
// creation, and at most size.
type registryState struct {
	size     int
	records  []record
	revision int64
}

type record struct {
	id      string
	member  config.InitialMember
	created int64
}

// read returns the size of the new cluster and the records of the first members to register, at most that many. It
// returns ErrFull if there are that many and this member is not among them.
func (v *registration) read(ctx context.Context) (s registryState, err error) {
	if s.size, err = v.size(ctx); err != nil {
		return s, err
	}
	response, err := v.retry(ctx, "read the members of the new cluster", clientv3.OpGet(v.prefix()+"members/", clientv3.WithPrefix()))
	if err != nil {
		return s, err
	}
	s.revision = response.Header.Revision
	for _, kv := range response.Kvs {
		id := strings.TrimPrefix(string(kv.Key), v.prefix()+"members/")
		m, err := decodeRecord(kv.Value)
		if err != nil {
			v.Logger.Warn("ignoring a discovery record that does not describe a member", zap.ByteString("key", kv.Key), zap.Error(err))
			continue
		}
		s.records = append(s.records, record{id, m, kv.CreateRevision})
	}
	slices.SortFunc(s.records, func(a, b record) int {
		return cmp.Or(cmp.Compare(a.created, b.created), strings.Compare(a.id, b.id))
	})
	if len(s.records) < s.size {
		return s, nil
	}
	s.records = s.records[:s.size]
	if !slices.ContainsFunc(s.records, func(r record) bool { return r.id == v.id }) {
		return s, operatorErrorf(ErrFull, "the new cluster under the discovery token %q has %d members, and as many have registered "+
			"before this one: start fewer, or use a token of their own for them", v.Token, s.size)
	}
	return s, nil
}

// size reads the number of members in the new cluster.
func (v *registration) size(ctx context.Context) (size int, err error) {
	key := v.prefix() + "_config/size"
	response, err := v.retry(ctx, "read the size of the new cluster", clientv3.OpGet(key))
	if err != nil {
		return 0, err
	}
	if len(response.Kvs) == 0 {
		return 0, operatorErrorf(ErrSize, "the size of the new cluster is not known at --discovery-endpoints: write it there, for "+
			"example by \"%s\"", shell.Command("holdfast", "put", "--endpoints="+strings.Join(v.Settings.DiscoveryEndpoints, ","), key, "3"))
	}
	text := string(response.Kvs[0].Value)
	if size, err = strconv.Atoi(text); err != nil || size < 1 || size > maxSize {
		return 0, operatorErrorf(ErrSize, "the size of the new cluster, the value of %s at --discovery-endpoints, is %.40q, but must be a "+
			"number from 1 to %d", key, text, maxSize)
	}
	return size, nil
}

// members returns the registered members, or an error if they cannot form a cluster.
func (v *registration) members(s registryState) ([]config.InitialMember, error) {
	var members []config.InitialMember
	for _, r := range s.records {
		if i := slices.IndexFunc(members, func(m config.InitialMember) bool { return m.Name == r.member.Name }); i >= 0 {
			return nil, operatorErrorf(ErrMembers, "two members have registered under the discovery token %q with the name %q: give each its "+
				"own --name, and start all of them with a new token", v.Token, r.member.Name)
		}
		members = append(members, r.member)
	}
	// Formatting and parsing again applies the checks of --initial-cluster.
	members, err := config.ParseMembers(config.FormatMembers(members))
	if err != nil {
		return nil, operatorErrorf(ErrMembers, "the members registered under the discovery token %q do not form a valid cluster: %v; start all members "+
			"with a new token", v.Token, err)
	}
	return members, nil
}

// decodeRecord parses the name=URL pairs of a member.
func decodeRecord(value []byte) (config.InitialMember, error) {
	if len(value) > maxRecordBytes {
		return config.InitialMember{}, errors.New("it is too long")
	}
	members, err := config.ParseMembers(strings.TrimSpace(string(value)))
	if err != nil {
		return config.InitialMember{}, err
	}
	if len(members) != 1 {
		return config.InitialMember{}, errors.New("it names more than one member")
	}
	return members[0], nil
}

// retry repeats a request until it succeeds or ctx ends. It does not repeat a request that the
// cluster has refused, for example because of a wrong password.
func (v *registration) retry(ctx context.Context, what string, request clientv3.Op) (*clientv3.GetResponse, error) {
	pause := v.Retry
	for {
		bounded, cancel := context.WithTimeout(ctx, v.Settings.DiscoveryRequestTimeout)
		response, err := v.client.Do(bounded, request)
		cancel()
		switch {
		case err == nil:
			return response.Get(), nil
		case ctx.Err() != nil:
			return nil, fmt.Errorf("%s: %w", what, ctx.Err())
		case isPermanent(err):
			return nil, fmt.Errorf("%s at --discovery-endpoints: %w", what, err)
		}
		v.Logger.Warn("could not "+what+"; will retry", zap.Strings("discovery-endpoints", v.Settings.DiscoveryEndpoints), zap.Error(err), zap.Duration("after", pause))
		if !throttle.Sleep(ctx, pause) {
			return nil, fmt.Errorf("%s: %w", what, ctx.Err())
		}
		pause = min(2*pause, 256*v.Retry)
	}
}

// pollInterval is how long await waits for an event before the registry is read again.
const pollInterval = 10 * time.Second

// await waits until the registry may have changed since revision.
func (v *registration) await(ctx context.Context, revision int64) error {
	watching, stop := context.WithCancel(ctx)
	defer stop()
	changes := v.client.Watch(watching, v.prefix()+"members/", clientv3.WithPrefix(), clientv3.WithRev(revision))
	select {
	case response, ok := <-changes:
		if !ok || response.Err() != nil {
			throttle.Sleep(ctx, v.Retry) // the watch has failed; the next read returns the error
			return ctx.Err()
		}
		return nil
	case <-time.After(pollInterval):
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the other members of the new cluster: %w", ctx.Err())
	}
}

// Peers returns the peer URLs of all members except the one named self.
func Peers(members []config.InitialMember, self string) (urls []url.URL) {
	for _, m := range members {
		if m.Name != self {
			urls = append(urls, m.PeerURLs...)
		}
	}
	return urls
}

// isPermanent reports whether the other cluster has refused a request, so that repeating it is of no use.
func isPermanent(err error) bool {
	switch status.Code(err) {
	case codes.PermissionDenied, codes.Unauthenticated, codes.InvalidArgument, codes.FailedPrecondition, codes.Unimplemented:
		return true
	}
	return false
}
