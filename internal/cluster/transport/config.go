package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"holdfast/internal/lib/ident"
)

// Config has the settings of a Transport. All fields but Identity are optional.
type Config struct {
	// Identity is the cluster, the id and the incarnation of this member.
	Identity ident.Identity
	// Incarnations are the known incarnations of the other members, from earlier runs. KeepIncarnations stores them
	// durably when a new one is added. If it is nil, they are kept in memory only.
	Incarnations     map[ident.MemberID]uint64
	KeepIncarnations func(map[ident.MemberID]uint64) error
	// URLs are this member's own peer URLs. It sends them to its peers, so that a peer that does
	// not know it yet can answer. If SetPeers names this member, its URLs there replace them.
	URLs []string
	// Hello has this member's versions, which it sends to the others.
	Hello Hello
	// Survey asks the peer at urls about its history, if a hello leaves the consequences open. It reports whether this
	// member must believe that peer's claim (P10). It may block, and is called concurrently. nil never believes.
	Survey func(ctx context.Context, urls []string) (yield bool)
	// Established reports whether this member doubts the claims of non-members (P10). nil means that it never does.
	Established func() bool
	// ClientTLS returns the TLS settings for connecting to https and unixs URLs with that host. It
	// is called for each connection. If it is nil, such URLs cannot be used.
	ClientTLS func(host string) *tls.Config
	// Secured is called after each TLS handshake with another member, whichever side has connected.
	Secured func(*tls.Conn)
	// Page answers HTTP GET requests for /version, /health, /members and /peers on the peer port with JSON.
	// If it is nil or returns the status 0, the answer is "not found".
	Page func(ctx context.Context, path string) (status int, body []byte)
	// Join answers POST /join on the peer port, with JSON or the text of a refusal. caller is the certificate of the
	// connection if it was verified, and otherwise nil. If Join is nil, the answer is "not found".
	Join func(ctx context.Context, caller *x509.Certificate, request []byte) (status int, body []byte)
	// Limits bound the resources that peers and unidentified connections can use.
	Limits Limits
	// SnapshotBytesPerSecond limits the rate of all outgoing snapshots together. 0 means no limit.
	SnapshotBytesPerSecond int64
	// Dial opens connections. network is tcp or unix. The default is package net's.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Wall is the clock that peers see. The default is time.Now.
	Wall func() time.Time
	// Logger logs connections and their errors, among others. nil logs nothing.
	Logger *zap.Logger
	// Registerer registers the metrics, which have etcd's names. nil registers none.
	Registerer prometheus.Registerer
}
