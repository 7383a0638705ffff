// Package config has the table of a member's settings. Each row has the name, environment
// variables, YAML key, default, help and check of a setting. The parsers of flags, environment and
// configuration file use it, and so do the help and docs/configuration.md.
//
// Invariants:
//
//	C1  A setting has exactly one row. An unknown flag or YAML key is refused, and an unknown
//	    environment variable causes a warning. Both name the most similar setting.
//	C2  A flag has precedence over HOLDFAST_NAME, which has precedence over ETCD_NAME, which has
//	    precedence over the default. With a configuration file, flags and environment variables
//	    are ignored, with a warning.
//	C3  A Config that Parse returns without an error has passed the checks of all rows and those
//	    between rows.
//	C4  The help of a setting without effect gives the reason.
//	C5  Under the name etcd, every default is etcd's, except those of --cors and --host-whitelist.
//
//	c, warnings, err := config.Parse("holdfast", os.Args[1:], os.Environ(), os.ReadFile)
//	if errors.Is(err, config.ErrHelp) {
//		config.Help(os.Stdout, "holdfast")
//	}
package config

import (
	"net/url"
	"time"
)

// Config has all settings of a member, after their checks. The zero value is not valid: start from Default or Parse.
type Config struct {
	// Program is "holdfast" or "etcd". It decides the defaults.
	Program string

	// Name is the member's name. It is not empty.
	Name string
	// DataDir is the directory for all files of the member. It is not empty.
	DataDir string

	// ListenClientURLs and ListenPeerURLs are the URLs on which the member listens, at least one each. The host is an
	// IP address (0.0.0.0 and [::] mean every address) or "localhost", and the port may be 0. The schemes are http,
	// https, unix and unixs. As in etcd, the lists are sorted, without duplicates.
	ListenClientURLs, ListenPeerURLs []url.URL
	// AdvertiseClientURLs and InitialAdvertisePeerURLs are the URLs that clients and other members
	// use. After Derive, each has at least one.
	AdvertiseClientURLs, InitialAdvertisePeerURLs []url.URL

	// InitialCluster has the first members of a new cluster, sorted by name. It is empty if they are discovered.
	InitialCluster []InitialMember
	// InitialClusterState is "new" or "existing".
	InitialClusterState string
	// BootstrapWithMajority lets a new cluster begin without the silent members of InitialCluster, as in etcd.
	BootstrapWithMajority bool
	// InitialClusterToken is one of the inputs for the ids of a new cluster and its members.
	InitialClusterToken string

	// Peers has the items of the list of members, and PeersFile is a file with such a list (see ParsePeers). At most
	// one is set. With either, InitialCluster is empty, and TakePlace sets the name and the URLs that were not configured.
	Peers     []string
	PeersFile string
	// PeersRemoveAfter is how long a member must be unlisted and silent before it is removed.
	PeersRemoveAfter time.Duration
	// NewAddresses says that the peer URLs in the settings replace those that the cluster has recorded.
	NewAddresses bool

	// DiscoverySRV is a DNS domain with SRV records for the first members. DiscoverySRVName is a
	// part of the names of the records.
	DiscoverySRV, DiscoverySRVName string
	// DiscoveryEndpoints are members of another cluster, through which the first members find each
	// other with DiscoveryToken. Either both are set or none. At most one of InitialCluster (as
	// configured), DiscoverySRV and DiscoveryEndpoints is set.
	DiscoveryEndpoints []string
	DiscoveryToken     string
	// The following settings are for connections to DiscoveryEndpoints.
	DiscoveryDialTimeout, DiscoveryRequestTimeout           time.Duration
	DiscoveryKeepAliveTime, DiscoveryKeepAliveTimeout       time.Duration
	DiscoveryInsecureTransport, DiscoveryInsecureSkipVerify bool
	DiscoveryCertFile, DiscoveryKeyFile, DiscoveryCAFile    string
	DiscoveryUser, DiscoveryPassword                        string
	// DiscoveryFallback is "exit".
	DiscoveryFallback string

	// HeartbeatInterval is at least 1 ms. ElectionTimeout is at least five times as long, and at most 50 s.
	HeartbeatInterval, ElectionTimeout time.Duration
	// With PreVote, a candidate asks the others whether it could win before it increases the term.
	PreVote bool
	// LeaderPriority is from -100 to 100. A leader hands over to a voter with a higher one.
	LeaderPriority int64
	// StrictReconfigCheck refuses membership changes that would cost the cluster its quorum.
	StrictReconfigCheck bool
	// AutoPromoteLearners makes learners voting members when they are in sync.
	AutoPromoteLearners bool
	// With InitialElectionTickAdvance, the first election after a start begins as soon as the
	// member is connected to a majority.
	InitialElectionTickAdvance bool
	// MaxLearners is the maximum number of learners in the cluster, at least 0.
	MaxLearners int64

	// ListenClientHTTPURLs and ListenMetricsURLs have the same form as ListenClientURLs, and may be
	// empty. If ListenClientHTTPURLs is set, HTTP requests are served there and not at the client
	// URLs. ListenMetricsURLs only serve health and metrics.
	ListenClientHTTPURLs, ListenMetricsURLs []url.URL
	// BrowserConsole is "on", "write" or "off". With "write", browsers without a user may also change keys. If
	// ListenConsoleURLs is not empty, the console is served there and not at the client URLs.
	BrowserConsole    string
	ListenConsoleURLs []url.URL
	// EnableGRPCGateway enables the API as JSON, and EnablePprof Go's profiles.
	EnableGRPCGateway, EnablePprof bool
	// CORS has the origins of web pages that may send requests. HostWhitelist has the hosts that
	// HTTP requests without TLS may name. "*" allows all, and so does an empty HostWhitelist.
	CORS, HostWhitelist []string

	// MaxTxnOps is the maximum number of operations in each list of a transaction, at least 1.
	MaxTxnOps uint64
	// MaxRequestBytes is the maximum size of a request, at least 1.
	MaxRequestBytes uint64
	// MaxConcurrentStreams is the maximum number of open streams of a client connection, at least 1.
	MaxConcurrentStreams uint32
	// GRPCKeepAliveMinTime is the minimum interval between pings of a client, at least 0.
	GRPCKeepAliveMinTime time.Duration
	// GRPCKeepAliveInterval is how long a connection can be idle before the server sends a ping, and
	// GRPCKeepAliveTimeout is the time limit for the answer. If one of them is 0, the server sends no pings.
	GRPCKeepAliveInterval, GRPCKeepAliveTimeout time.Duration

	// QuotaBackendBytes is the value of the flag. Use Quota, which interprets 0 and negative values.
	QuotaBackendBytes int64
	// CatchUpEntries is the number of entries that the log keeps for members that lag behind. It may be 0.
	CatchUpEntries uint64
	// SnapshotCount is accepted and has no effect.
	SnapshotCount uint64
	// WALDir is the directory for the log of a new member; empty means DataDir. The settings from
	// MaxWALs to SocketReuseAddress are accepted and have no effect.
	WALDir                                          string
	MaxWALs, MaxSnapshots, BootstrapDefragThreshold uint64
	BackendFreelistType, V2Deprecation              string
	BackendBatchInterval, DowngradeCheckTime        time.Duration
	BackendBatchLimit                               int64
	SocketReuseAddress                              bool
	// MemoryMlock keeps the memory of the process out of the swap space. It has no effect on an
	// embedded member, because its program is responsible.
	MemoryMlock bool
	// SocketReusePort sets SO_REUSEPORT on listening sockets.
	SocketReusePort bool
	// RaftReadTimeout is how long another member may answer no probe, and RaftWriteTimeout how long it may take
	// to read a MiB, before the connection is closed. Both are at least 100 ms.
	RaftReadTimeout, RaftWriteTimeout time.Duration
	// AutoCompactionMode, AutoCompactionRetention and AutoCompactionRetentionRevisions are the
	// values of the flags. Use Compaction, which interprets them.
	AutoCompactionMode, AutoCompactionRetention string
	AutoCompactionRetentionRevisions            int64
	// CompactionBatchLimit is the number of revisions that one step of a compaction deletes. 0
	// means the built-in number.
	CompactionBatchLimit int64
	// CompactionSleepInterval is the pause between two steps of a compaction. 0 means the built-in pause.
	CompactionSleepInterval time.Duration

	// CertFile and KeyFile are the server's certificate and key. Either both are set or none.
	CertFile, KeyFile string
	// ClientCertFile and ClientKeyFile have no effect. Either both are set or none.
	ClientCertFile, ClientKeyFile string
	// With ClientCertAuth, the common name of a client's certificate is its user. Use
	// ClientCertificates to find out whether clients need a certificate.
	ClientCertAuth bool
	// ClientCertUser is "uri" if the URI of a certificate names its user instead of the common name.
	ClientCertUser string
	// SecretFile has the secret from which the member derives its authorities and certificates. Clients then need a
	// certificate, unless Parse has read --client-cert-auth=false.
	SecretFile string
	// AllowAnonymous lets a member with a secret serve clients without a certificate while authentication is disabled.
	AllowAnonymous bool
	// TrustedCAFile, ClientCRLFile and ClientCertAllowedHostnames decide which client certificates are accepted.
	TrustedCAFile, ClientCRLFile string
	ClientCertAllowedHostnames   []string
	// AutoTLS generates a certificate if CertFile is empty. It is valid for SelfSignedCertValidity years, at least 1.
	AutoTLS                bool
	SelfSignedCertValidity int64

	// PeerCertFile and PeerKeyFile are the certificate and key for other members. Either both are set or none.
	// PeerClientCertFile and PeerClientKeyFile replace them on outgoing connections, unless both are empty.
	PeerCertFile, PeerKeyFile             string
	PeerClientCertFile, PeerClientKeyFile string
	// With PeerClientCertAuth, members that connect need a certificate. Use PeerClientCertificates,
	// because other settings can require one too.
	PeerClientCertAuth bool
	// PeerTrustedCAFile, PeerCRLFile, PeerCertAllowedCNs and PeerCertAllowedHostnames decide which
	// certificates of other members are accepted. At most one of the last two is set.
	PeerTrustedCAFile, PeerCRLFile               string
	PeerCertAllowedCNs, PeerCertAllowedHostnames []string
	// PeerAutoTLS generates a certificate if PeerCertFile is empty. With PeerSkipClientSANVerification, a certificate
	// may be used from an address that it does not name.
	PeerAutoTLS, PeerSkipClientSANVerification bool

	// CipherSuites, TLSMinVersion and TLSMaxVersion are the values of the flags. Use CipherSuiteIDs
	// and TLSVersions, which interpret them.
	CipherSuites                 []string
	TLSMinVersion, TLSMaxVersion string

	// AuthToken is the type of the tokens for users: "simple", "jwt" with options, or "" for no tokens.
	AuthToken string
	// BcryptCost is the cost of the password hashes, from 4 to 31. AuthTokenTTL is how many seconds
	// a simple token is valid after its last use. 0 means 300.
	BcryptCost, AuthTokenTTL int64

	// Logger is "zap". LogLevel is debug, info, warn, error, dpanic, panic or fatal.
	Logger, LogLevel string
	// LogFormat is json, console or auto. Use Console, which interprets auto.
	LogFormat string
	// LogOutputs has at least one of stderr, stdout and file paths, without duplicates. Parse has
	// replaced "default" and "systemd/journal" by stderr.
	LogOutputs []string
	// AuditLog is the audit file, or "" if there is none. The following settings require one.
	AuditLog                       string
	AuditRequired                  bool
	AuditSkipPrefix, AuditSkipUser []string

	// EnableLogRotation rotates log files by the rules in LogRotationConfigJSON. Use Rotation, which interprets them.
	EnableLogRotation     bool
	LogRotationConfigJSON string
	// Metrics is "basic" or "extensive".
	Metrics string
	// EnableDistributedTracing sends spans to TracingAddress (host:port), with TracingServiceName
	// and TracingInstanceID. TracingSamplingRate is the number of traced calls in a million.
	EnableDistributedTracing                              bool
	TracingAddress, TracingServiceName, TracingInstanceID string
	TracingSamplingRate                                   int64
	// WarningUnaryRequestDuration and WarningApplyDuration are the durations above which slow
	// requests and slow applying are logged.
	WarningUnaryRequestDuration, WarningApplyDuration time.Duration
	// WatchProgressNotifyInterval is the interval of progress notifications to idle watchers. WatchCacheBytes is the
	// maximum size of the latest changes that are kept in memory for watchers.
	WatchProgressNotifyInterval time.Duration
	WatchCacheBytes             int64

	// ForceNewCluster turns the member into a new cluster with one member and all its data.
	ForceNewCluster bool
	// DiscardNewer lets ForceNewCluster go on although an arbiter does not vouch for the member's data.
	DiscardNewer bool
	// UnsafeNoFsync disables all syncs. A power cut may then lose acknowledged writes.
	UnsafeNoFsync bool

	// FeatureGates is the value of the flag. Use Enabled, which interprets it.
	FeatureGates string
	// CorruptCheckTime is the interval at which the leader compares the hashes of all members. 0 disables this.
	CorruptCheckTime time.Duration
	// CompactHashCheckTime is the interval at which the leader checks the hashes of compactions
	// that were not compared yet. This requires the feature gate CompactHashCheck.
	CompactHashCheckTime time.Duration
	// Arbiter is the bucket that decides which of two voters goes on when the other fails, or "" if there is none.
	Arbiter string
	// Archive is the place of the cluster's archive, or "" if there is none. ArchiveKeep is how
	// long its files are kept.
	Archive     string
	ArchiveKeep time.Duration
	// ArchiveSpool is how much data can wait for the archive on the member's disk, in bytes. Use
	// Spool, which knows the default.
	ArchiveSpool int64
	// EncryptionKey has the files and KMS plugins with the master keys for encryption at rest.
	// RecoveryKey has the files with public recovery keys.
	EncryptionKey, RecoveryKey []string
	// EncryptDataDir lets EncryptionKey encrypt the data directory.
	EncryptDataDir bool
	// ScratchDir is for temporary files that do not fit in the data directory or must not be there, or "".
	ScratchDir string
	// Follow has the client URLs of the cluster that this one copies and follows, or none. The
	// other settings are for connecting and logging in there.
	Follow                                      []url.URL
	FollowCAFile, FollowCertFile, FollowKeyFile string
	FollowFront, FollowInsecure                 bool
	FollowUser, FollowPasswordFile              string
	// ScrubInterval is the interval at which the member reads its whole store to find damage. 0
	// disables this. ScrubBytes limits the bytes that it reads per second.
	ScrubInterval time.Duration
	ScrubBytes    int64

	// With StrictPermissions, a data directory that other users can read is an error and not only a warning.
	StrictPermissions bool
	// With ImportEtcd, the data directory of a single etcd member is converted at the start.
	ImportEtcd bool
	// SnapDBInterval is the longest time between two renewals of member/snap/db. With 0 that file holds no data.
	SnapDBInterval time.Duration
	// MemoryBytes is the memory that the member may use. 0 means that of the machine or control group. See FitMemory.
	MemoryBytes int64
	// CacheBytes is the maximum size of the row cache. 0 disables it.
	CacheBytes int64
	// IndexBytes is the maximum size of the index of keys. 0 disables it.
	IndexBytes int64
	// BlockCacheBytes is the maximum size of the storage engine's block cache, at least 1 MiB.
	BlockCacheBytes int64
	// GarbageBytes is how much garbage accumulates before a garbage collection, at least 1 MiB. It
	// is a setting of the process, so it has no effect on an embedded member.
	GarbageBytes int64
	// TimerSlack is how much later the system may wake sleeping threads. 0 keeps the system's
	// value. It is a setting of the process too.
	TimerSlack time.Duration
	// AnswerBudgetBytes is the maximum size of all large answers that are being created at the same time.
	AnswerBudgetBytes int64
	// MaxConnections is the maximum number of connections to each client port. 0 derives it from the limit of open
	// files. MaxHandshakes is the maximum number of those that have not sent a request yet.
	MaxConnections, MaxHandshakes uint64
	// MaxStreams is the maximum number of streaming calls of all clients, and MaxWebSockets that of
	// the gateway's WebSockets.
	MaxStreams, MaxWebSockets uint64
	// MaxWatchStreams and MaxWatches are the maximum numbers of watch streams and watches.
	// MaxWatchBytes is the maximum memory for all watches.
	MaxWatchStreams, MaxWatches uint64
	MaxWatchBytes               int64
	// MaxPendingRequests is the maximum number of requests from this member's clients that wait to
	// be committed. MaxPendingBytes is the maximum size of all of them.
	MaxPendingRequests uint64
	MaxPendingBytes    int64
	// GroupCommitInterval is how long a leader gathers commands for one entry under a steady load.
	GroupCommitInterval time.Duration
	// ViewMaxAge is the maximum time for which a reader can keep a view of the store.
	ViewMaxAge time.Duration
	// SnapshotRateBytes is the maximum number of bytes per second for sending all snapshots. 0 means no limit.
	SnapshotRateBytes int64
	// SnapshotMaxAge is the time limit for sending a snapshot.
	SnapshotMaxAge time.Duration
	// MaxSnapshotsSending is the maximum number of snapshots that are sent at the same time, at least 1.
	MaxSnapshotsSending uint64
	// Dictionaries lets the member compress values with the text that they have in common.
	Dictionaries bool
	// MinFreeBytes is the free disk space below which writes that need space are refused. 0 disables the check. The
	// default is for disks of 2 GiB or more. Use Reserve, which returns less for smaller disks.
	MinFreeBytes int64
	// GRPCServer is the implementation of gRPC: "fast" is Holdfast's own, and the other is "grpc-go".
	GRPCServer string
	// TurnClientsAway has an unhealthy member refuse the calls that need a majority.
	TurnClientsAway bool
	// ShutdownDelay is how long a member continues to serve after it was told to stop.
	ShutdownDelay time.Duration

	// ConfigFile is the configuration file that was used, or "".
	ConfigFile string
	// Version reports that only the version was requested. No other field has been set or checked then.
	Version bool

	sources      map[string]Source
	lost         []lostProtection // see CheckFounding
	overridden   string           // see CheckFounding
	peersDerived bool             // whether Derive has set the peer URLs
}

// defaultSlowRequest is etcd's duration if its flag is 0.
const defaultSlowRequest = 300 * time.Millisecond

// defaultQuotaBytes is etcd's quota if its flag is 0.
const defaultQuotaBytes = 2 << 30

// Quota returns the size of the live data above which writes are refused, in bytes. ok is false if
// there is no quota. A negative value in the flag means no quota. 0 means 2 GiB under the name
// etcd, and no quota under the name holdfast, where the disk is the limit.
func (c *Config) Quota() (bytes int64, ok bool) {
	switch {
	case c.QuotaBackendBytes < 0, c.QuotaBackendBytes == 0 && c.Program != "etcd":
		return 0, false
	case c.QuotaBackendBytes == 0:
		return defaultQuotaBytes, true
	}
	return c.QuotaBackendBytes, true
}

// QuotaCountsHistory reports whether the quota bounds the history too, as etcd's does. Nobody has asked for the default
// quota, so that one does not.
func (c *Config) QuotaCountsHistory() bool { return c.Program == "etcd" && c.QuotaBackendBytes > 0 }

// Console reports whether the log has readable lines and not JSON. With the log format auto, this
// is the case if the log is only written to stderr and stderr is a terminal.
func (c *Config) Console(stderrIsTerminal bool) bool {
	if c.LogFormat != "auto" {
		return c.LogFormat == "console"
	}
	return stderrIsTerminal && len(c.LogOutputs) == 1 && c.LogOutputs[0] == "stderr"
}

// Source returns where the value of a setting comes from, or FromDefault for an unknown name.
func (c *Config) Source(name string) Source { return c.sources[name] }

// EmptyKeyFlag reports whether --encryption-key is on the command line without a value. An empty variable counts as absent.
func (c *Config) EmptyKeyFlag() bool {
	return len(c.EncryptionKey) == 0 && c.Source("encryption-key") == FromFlag
}

// Source is where a value comes from. A higher source has precedence.
type Source int

// The sources, from the lowest precedence to the highest.
const (
	FromDefault Source = iota
	FromFile
	FromEtcdEnvironment
	FromHoldfastEnvironment
	FromFlag
)

func (s Source) String() string {
	return [...]string{"default", "configuration file", "environment (ETCD_)", "environment (HOLDFAST_)", "flag"}[s]
}

// Warning is a message for the operator about accepted settings, in complete sentences.
type Warning string

// AsEtcd reports whether the program runs under the name etcd.
func (c *Config) AsEtcd() bool { return c.Program == etcdProgram }
