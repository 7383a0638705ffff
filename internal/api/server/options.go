package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"math"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.uber.org/zap"
	"google.golang.org/grpc/stats"

	"holdfast/internal/api/access"
	"holdfast/internal/cluster/health"
	"holdfast/internal/config"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/tlsconf"
)

// Options are the settings of a Server, and the parts of the member that it uses. A zero value means the default.
type Options struct {
	// Settings are those of the user: limits, timeouts and what is served. See config.Config.WithDefaults for zeros.
	Settings config.Config

	// Extend registers further services. New calls it once. If it is nil, only etcd's API is served.
	Extend func(*Host)

	Logger *zap.Logger // nil logs nothing
	// Metrics are those of the other parts of the member. /metrics shows them with the server's own. It may be nil.
	Metrics *prometheus.Registry
	// Fail stops the member because of err: a bug in a handler, or damage in the store. It must not
	// wait for calls to end. If it is nil, the process exits.
	Fail func(error)
	// Linked is node.Peers.Linked, for /readyz?linked. It may be nil.
	Linked func() bool
	// RequireVersion returns an error if the cluster has an older machine version (level of replicated features) than a
	// request needs. Without it, no request can need one.
	RequireVersion func(ctx context.Context, version uint32) error
	// Health takes the place of Node.Verdict in tests. It may be nil.
	Health func() (health.Verdict, <-chan struct{})
	// KeepsClients makes an unhealthy member treat all clients as etcd does.
	KeepsClients bool
	// CallPeer makes a peer call to another member; nil if there are no others.
	CallPeer func(ctx context.Context, to ident.MemberID, method string, request []byte) ([]byte, error)
	Writers  *throttle.Writers // large answers pause for them; nil means that nobody writes

	Record *record.Record // of events and load; nil keeps the last hour in memory
	Audit  Audit          // nil records nothing

	// Findings returns the doctor's findings in the member's status and metrics, for the record. It may be nil.
	Findings func(*pb.StatusResponse, []*dto.MetricFamily) map[string]string

	MinLeaseTTL    int64         // in seconds; shorter TTLs are raised to it; default 2, as in etcd
	RequestTimeout time.Duration // of a health check's read, and of a wait for a tenant's room; default 7 s
	ReadTime       time.Duration // for a client to read a large answer while others wait for the budget; see readRate
	QuotaBytes     int64         // the quota that Status reports; default 2 GiB, as in etcd

	Tokens access.Tokens  // which tokens callers get; default simple tokens
	Naming tlsconf.Naming // how a client's verified certificate identifies its user

	RefuseAnonymous func() bool // see access.Options

	Secured func(*tls.Conn)                // called after the TLS handshake of each client; may be nil
	Refused func(from net.Addr, err error) // called after each one that has failed; may be nil

	Stats stats.Handler // gets the events of every call, for tracing; may be nil

	// Snapshot creates a snapshot of the store in etcd's format. It is nil if snapshots are not available.
	Snapshot func(context.Context) (SnapshotFile, error)

	WrapHTTP func(http.Handler) http.Handler // wraps all paths except on ports for probes; may be nil
}

func (o *Options) setDefaults() {
	o.Logger = cmp.Or(o.Logger, zap.NewNop())
	o.Metrics = cmp.Or(o.Metrics, prometheus.NewRegistry())
	o.Record = cmp.Or(o.Record, record.New(o.Settings.Name))
	if o.Audit == nil {
		o.Audit = noAudit{}
	}
	if o.Fail == nil {
		log := o.Logger
		o.Fail = func(err error) { log.Fatal("fatal error; the member cannot continue", zap.Error(err)) }
	}
	o.MinLeaseTTL = cmp.Or(o.MinLeaseTTL, 2)
	o.RequestTimeout = cmp.Or(o.RequestTimeout, 7*time.Second)
	o.ReadTime = cmp.Or(o.ReadTime, defaultReadTime)
	// The help of these settings says what 0 means.
	c, defaults := o.Settings.WithDefaults(), config.Default("holdfast")
	c.WatchProgressNotifyInterval = max(cmp.Or(c.WatchProgressNotifyInterval, defaults.WatchProgressNotifyInterval), 100*time.Millisecond)
	c.WarningUnaryRequestDuration = cmp.Or(c.WarningUnaryRequestDuration, defaults.WarningUnaryRequestDuration)
	c.GRPCKeepAliveMinTime = max(c.GRPCKeepAliveMinTime, 1) // 0 is a default for the gRPC servers
	if c.GRPCKeepAliveInterval == 0 || c.GRPCKeepAliveTimeout == 0 {
		c.GRPCKeepAliveInterval = math.MaxInt64 // no pings
	}
	o.Settings = c
}
