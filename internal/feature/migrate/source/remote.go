package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
)

// Remote is a connection to one member of the source. Its methods may be called from any goroutine.
type Remote struct {
	Endpoint string
	Cluster  ident.ClusterID
	Leads    bool   // when the connection was made
	Version  string // of etcd; Holdfast names the one whose API it has

	source        *Source
	Conn          grpc.ClientConnInterface
	token         atomic.Pointer[string]
	endpointIndex int             // of the endpoint in the list
	member        uint64          // its id
	term          uint64          // of the source when the connection was made
	open          context.Context // ends with Close
	closed        context.CancelFunc
}

// Close closes the connection.
func (r *Remote) Close() {
	r.closed()
	if c, ok := r.Conn.(io.Closer); ok {
		_ = c.Close()
	}
}

// handshake logs in and records the cluster's id, and the member's version and term. It refuses a member without a leader.
func (r *Remote) handshake(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	if r.source.o.OnlyID {
		return r.identify(ctx)
	}
	if err := r.logIn(ctx); err != nil {
		return err
	}
	s, err := pb.NewMaintenanceClient(r.Conn).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return fmt.Errorf("ask for the status: %w", err)
	}
	if s.Leader == 0 {
		return rpctypes.ErrNoLeader
	}
	r.Cluster, r.member = ident.ClusterID(s.Header.ClusterId), s.Header.MemberId
	r.Leads, r.Version, r.term = s.Leader == s.Header.MemberId, s.Version, s.RaftTerm
	return nil
}

// AllKeys is every key, in the form of a request.
var AllKeys = []byte{0}

// Revision returns the latest revision of the source. This member has applied it when Revision returns.
func (r *Remote) Revision(ctx context.Context) (ident.Revision, error) {
	a, err := pb.NewKVClient(r.Conn).Range(ctx, &pb.RangeRequest{Key: AllKeys, CountOnly: true})
	if err != nil {
		return 0, fmt.Errorf("ask for the latest revision: %w", err)
	}
	return ident.Revision(a.Header.Revision), nil
}

// Readable reports whether this member can still read a revision, that is, has not compacted beyond it.
func (r *Remote) Readable(ctx context.Context, rev ident.Revision) (bool, error) {
	_, err := pb.NewKVClient(r.Conn).Range(ctx, &pb.RangeRequest{Key: AllKeys, Revision: int64(rev), CountOnly: true, Serializable: true})
	if Is(err, rpctypes.ErrCompacted) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("ask whether revision %d is compacted: %w", rev, err)
	}
	return true, nil
}

// Count returns how many keys this member has, and at which revision.
func (r *Remote) Count(ctx context.Context) (keys int64, at ident.Revision, err error) {
	a, err := pb.NewKVClient(r.Conn).Range(ctx, &pb.RangeRequest{Key: AllKeys, RangeEnd: AllKeys, CountOnly: true, Serializable: true})
	if err != nil {
		return 0, 0, fmt.Errorf("count the keys: %w", err)
	}
	return a.Count, ident.Revision(a.Header.Revision), nil
}

// Compacted returns the compacted revision of this member if it is above known, or else known. It costs
// the member nothing, whatever it holds.
func (r *Remote) Compacted(ctx context.Context, known ident.Revision) (ident.Revision, error) {
	known = max(known, 1)
	if same, err := r.Readable(ctx, known); err != nil || same {
		return known, err
	}
	// A watch from a revision below the compacted one is refused, and the refusal names the latter.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w, err := r.Watch(ctx, known)
	if err != nil {
		return 0, err
	}
	_, err = w.Next()
	if compacted, ok := errors.AsType[*CompactedError](err); ok {
		return compacted.At, nil
	}
	err = cmp.Or(err, errors.New("a watch from there is served"))
	return 0, fmt.Errorf("ask for the compacted revision, which is above %d: %w", known, err)
}

// identify learns the id of the cluster without a login. From 3.6 on, an etcd with authentication refuses
// Status to such a client. But every answer to a watch has the id in its header, also a refusal.
func (r *Remote) identify(ctx context.Context) error {
	_, a, err := r.createWatch(ctx, &pb.WatchCreateRequest{Key: AllKeys})
	if err != nil {
		return fmt.Errorf("ask for the id of the cluster: %w", err)
	}
	r.Cluster = ident.ClusterID(a.GetHeader().GetClusterId())
	return nil
}

// Source returns the cluster that this is a member of.
func (r *Remote) Source() *Source { return r.source }

// AuthStatus returns whether the source has authentication enabled, and the number of the last change of
// its users and roles. etcd 3.4 lacks this call.
func (r *Remote) AuthStatus(ctx context.Context) (enabled bool, revision uint64, err error) {
	a, err := pb.NewAuthClient(r.Conn).AuthStatus(ctx, &pb.AuthStatusRequest{})
	if err != nil {
		return false, 0, fmt.Errorf("ask whether users have changed: %w", err)
	}
	return a.Enabled, a.AuthRevision, nil
}

// Hash is etcd's hash of all keys at a revision.
type Hash struct {
	Sum       uint32
	Compacted ident.Revision // the compacted revision that the hash depends on
	Unordered bool           // the order of some changes is not known; then etcd's hash is another one
}

// Hash returns the hash at a revision, or nil if the source has compacted that revision.
func (r *Remote) Hash(ctx context.Context, rev ident.Revision) (*Hash, error) {
	var hash *Hash
	h, err := holdfastpb.NewClusterClient(r.Conn).Hash(ctx, &holdfastpb.HashRequest{Revision: int64(rev)})
	if err == nil {
		hash = &Hash{h.Hash, ident.Revision(h.Compacted), h.Unordered}
	} else if status.Code(err) == codes.Unimplemented { // an etcd
		var e *pb.HashKVResponse
		if e, err = pb.NewMaintenanceClient(r.Conn).HashKV(ctx, &pb.HashKVRequest{Revision: int64(rev)}); err == nil {
			hash = &Hash{Sum: e.Hash, Compacted: ident.Revision(e.CompactRevision)}
		}
	}
	if Is(err, rpctypes.ErrCompacted) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("ask for the hash of all keys: %w", err)
	}
	return hash, nil
}
