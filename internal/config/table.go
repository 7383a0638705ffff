package config

import (
	"slices"
	"time"
)

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
)

// table has all settings (C1). A new setting needs a row here and a field in Config. A test checks
// that every flag of etcd has a row, or is in the list of flags that etcd itself refuses.
var table = slices.Concat(etcdSections, ownSection)

// etcdSections has the rows under the headings that etcd has too.
var etcdSections = []Setting{
	{
		Name: "name", Section: Member, Kind: Text, Default: "default",
		Help:  "The member's human-readable name. Each member of a cluster needs its own.",
		field: func(c *Config) any { return &c.Name }, check: checkName,
	},
	{
		Name: "data-dir", Section: Member, Kind: Text, Default: "${name}.holdfast", EtcdDefault: "${name}.etcd",
		Help:  "The directory for all data of the member. It is created if it does not exist.",
		field: func(c *Config) any { return &c.DataDir },
	},
	{
		Name: "snapshot-count", Section: Member, Kind: Number, Default: "10000",
		Help:     "Number of committed transactions to trigger a snapshot to disk.",
		NoEffect: "the log is truncated by its size and by what the store has made durable, not by a count",
		field:    func(c *Config) any { return &c.SnapshotCount },
	},
	{
		Name: "wal-dir", Section: Member, Kind: Text, Default: "",
		Help:  "The directory in which a new member keeps its log, for example on a disk of its own. Empty means the data directory. The member needs both directories to start.",
		field: func(c *Config) any { return &c.WALDir },
	},
	{
		Name: "max-wals", Section: Member, Kind: Number, Default: "5",
		Help:     "How many files of the log are kept.",
		NoEffect: "a file of the log is removed as soon as nothing in it is needed",
		field:    func(c *Config) any { return &c.MaxWALs },
	},
	{
		Name: "max-snapshots", Section: Member, Kind: Number, Default: "5",
		Help:     "How many snapshot files are kept.",
		NoEffect: "there are no snapshot files",
		field:    func(c *Config) any { return &c.MaxSnapshots },
	},
	{
		Name: "memory-mlock", Section: Member, Kind: Bool, Default: "false",
		Help:  "Keep the memory of the process out of the swap space. The process needs unlimited locked memory (LimitMEMLOCK=infinity in systemd), or the capability CAP_IPC_LOCK.",
		field: func(c *Config) any { return &c.MemoryMlock },
	},
	{
		Name: "backend-bbolt-freelist-type", Section: Member, Kind: Word, Default: "map", OneOf: []string{"array", "map"},
		Help:     "How bbolt lists its free pages.",
		NoEffect: "the store is not bbolt",
		field:    func(c *Config) any { return &c.BackendFreelistType },
	},
	{
		Name: "backend-batch-interval", Section: Member, Kind: Duration, Default: "0s", Min: 0, Max: int64(24 * time.Hour),
		Help:     "How long changes are batched before they are committed to the store.",
		NoEffect: "a change is durable in the log when it is acknowledged, and the store is flushed by the size of the pending changes",
		field:    func(c *Config) any { return &c.BackendBatchInterval },
	},
	{
		Name: "backend-batch-limit", Section: Member, Kind: Number, Default: "0", Min: 0, Max: 1 << 40,
		Help:     "How many changes are batched before they are committed to the store.",
		NoEffect: "a change is durable in the log when it is acknowledged, and the store is flushed by the size of the pending changes",
		field:    func(c *Config) any { return &c.BackendBatchLimit },
	},
	{
		Name: "socket-reuse-port", Section: Member, Kind: Bool, Default: "false",
		Help:  "Share TCP ports with another process that uses the same option (SO_REUSEPORT). Each connection then goes to one of the two.",
		field: func(c *Config) any { return &c.SocketReusePort },
	},
	{
		Name: "socket-reuse-address", Section: Member, Kind: Bool, Default: "false",
		Help:     "Listen at TCP ports that connections of an earlier process still occupy (SO_REUSEADDR).",
		NoEffect: "it is always on",
		field:    func(c *Config) any { return &c.SocketReuseAddress },
	},
	{
		Name: "raft-read-timeout", Section: Member, Kind: Duration, Default: "5s", Min: int64(100 * time.Millisecond), Max: int64(time.Hour),
		Help:  "How long another member may take to answer a probe before the connection to it is closed.",
		field: func(c *Config) any { return &c.RaftReadTimeout },
	},
	{
		Name: "raft-write-timeout", Section: Member, Kind: Duration, Default: "5s", Min: int64(100 * time.Millisecond), Max: int64(time.Hour),
		Help:  "How long another member may take to read a MiB before the connection to it is closed.",
		field: func(c *Config) any { return &c.RaftWriteTimeout },
	},
	{
		Name: "heartbeat-interval", Section: Member, Kind: Milliseconds, Default: "100", Min: 1, Max: 10_000,
		Help:  "How often the leader sends a heartbeat, in milliseconds.",
		field: func(c *Config) any { return &c.HeartbeatInterval },
	},
	{
		Name: "election-timeout", Section: Member, Kind: Milliseconds, Default: "1000", Min: 1, Max: 50_000,
		Help:  "How long a member waits for a leader before it starts an election, in milliseconds; at least five times --heartbeat-interval.",
		field: func(c *Config) any { return &c.ElectionTimeout },
	},
	{
		Name: "initial-election-tick-advance", Section: Member, Kind: Bool, Default: "true",
		Help:  "After a start, hold the first election as soon as the member is connected to a majority, instead of waiting for a whole election timeout.",
		field: func(c *Config) any { return &c.InitialElectionTickAdvance },
	},
	{
		Name: "listen-peer-urls", Section: Member, Kind: URLList, Default: "http://localhost:2380",
		Help:  "Where to listen for other members: URLs with an IP address or localhost, or unix://path; https:// and unixs:// for TLS.",
		field: func(c *Config) any { return &c.ListenPeerURLs },
		check: func(c *Config) string { return checkListenURLs(c.ListenPeerURLs) },
	},
	{
		Name: "listen-client-urls", Section: Member, Kind: URLList, Default: "http://localhost:2379",
		Help:  "Where to listen for clients: URLs with an IP address or localhost, or unix://path; https:// and unixs:// for TLS. An address that is listed with both http:// and https:// serves both kinds of clients.",
		field: func(c *Config) any { return &c.ListenClientURLs },
		check: func(c *Config) string { return checkListenURLs(c.ListenClientURLs) },
	},
	{
		Name: "listen-client-http-urls", Section: Member, Kind: URLList, Default: "",
		Help:  "Where to serve HTTP only: health, metrics, the JSON gateway. The client URLs then serve gRPC only. Without it the client URLs serve both.",
		field: func(c *Config) any { return &c.ListenClientHTTPURLs },
		check: func(c *Config) string { return checkListenURLs(c.ListenClientHTTPURLs) },
	},
	{
		Name: "enable-grpc-gateway", Section: Member, Kind: Bool, Default: "true",
		Help:  "Serve the API as JSON over HTTP under /v3/.",
		field: func(c *Config) any { return &c.EnableGRPCGateway },
	},
	{
		Name: "quota-backend-bytes", Section: Member, Kind: Bytes, Default: "0",
		Help:  "How large the live data may grow before writes are refused. Deleting keys frees quota again. A negative value means no limit. 0 means 2GiB if the program runs as etcd, and only the disk's limit if it runs as holdfast.",
		field: func(c *Config) any { return &c.QuotaBackendBytes },
	},
	{
		Name: "max-txn-ops", Section: Member, Kind: Number, Default: "128", Min: 1, Max: 1_000_000,
		Help:  "How many operations each list of a transaction may have.",
		field: func(c *Config) any { return &c.MaxTxnOps },
	},
	{
		Name: "max-request-bytes", Section: Member, Kind: Bytes, Default: "1572864", Min: 1, Max: 512 * mib,
		Help:  "The size of the largest request.",
		field: func(c *Config) any { return &c.MaxRequestBytes },
	},
	{
		Name: "max-concurrent-streams", Section: Member, Kind: Number, Default: "4294967295", Min: 1, Max: 4294967295,
		Help:  "How many streams one client connection may have open at a time.",
		field: func(c *Config) any { return &c.MaxConcurrentStreams },
	},
	{
		Name: "grpc-keepalive-min-time", Section: Member, Kind: Duration, Default: "5s", Min: 0, Max: int64(24 * time.Hour),
		Help:  "The shortest interval between two pings of a client. The connection of a client that pings more often is closed.",
		field: func(c *Config) any { return &c.GRPCKeepAliveMinTime },
	},
	{
		Name: "grpc-keepalive-interval", Section: Member, Kind: Duration, Default: "2h0m0s", Min: 0, Max: int64(10000 * time.Hour),
		Help:  "How often the server pings a client that sends nothing (0 switches it off).",
		field: func(c *Config) any { return &c.GRPCKeepAliveInterval },
	},
	{
		Name: "grpc-keepalive-timeout", Section: Member, Kind: Duration, Default: "20s", Min: 0, Max: int64(24 * time.Hour),
		Help:  "How long the server waits for the answer to its ping before it closes the connection (0 switches it off).",
		field: func(c *Config) any { return &c.GRPCKeepAliveTimeout },
	},

	{
		Name: "initial-advertise-peer-urls", Section: Clustering, Kind: URLList, Default: "http://localhost:2380",
		Help:  "The URLs at which other members reach this one.",
		field: func(c *Config) any { return &c.InitialAdvertisePeerURLs },
		check: func(c *Config) string { return checkAdvertisedURLs(c.InitialAdvertisePeerURLs) },
	},
	{
		Name: "initial-cluster", Section: Clustering, Kind: Members, Default: "${name}=${initial-advertise-peer-urls}",
		Help:  "The initial members of a new cluster, as name=URL pairs. With --initial-cluster-state=existing: the members of the cluster to join, and this one. A member with several URLs is listed once for each. Read only when the data directory is new.",
		field: func(c *Config) any { return &c.InitialCluster },
	},
	{
		Name: "initial-cluster-state", Section: Clustering, Kind: Word, Default: "new", OneOf: []string{"new", "existing"},
		Help:  "Whether to make a new cluster or to join an existing one. Read only when the data directory is new.",
		field: func(c *Config) any { return &c.InitialClusterState },
	},
	{
		Name: "initial-cluster-token", Section: Clustering, Kind: Text, Default: "etcd-cluster",
		Help:  "A token from which the ids of a new cluster and its members are derived. Two clusters with different tokens cannot be mixed up.",
		field: func(c *Config) any { return &c.InitialClusterToken },
	},
	{
		Name: "advertise-client-urls", Section: Clustering, Kind: URLList,
		Default: "${listen-client-urls}", EtcdDefault: "http://localhost:2379",
		Help:  "The client URLs that the member advertises. etcd requires it whenever --listen-client-urls is set.",
		field: func(c *Config) any { return &c.AdvertiseClientURLs },
		check: func(c *Config) string { return checkAdvertisedURLs(c.AdvertiseClientURLs) },
	},
	{
		Name: "discovery-srv", Section: Clustering, Kind: Text, Default: "",
		Help:  "A DNS domain whose SRV records _etcd-server-ssl._tcp and _etcd-server._tcp name the initial members of a new cluster. It replaces --initial-cluster. A record with the target \".\" says that the domain does not offer the service, and is skipped.",
		field: func(c *Config) any { return &c.DiscoverySRV },
	},
	{
		Name: "discovery-srv-name", Section: Clustering, Kind: Text, Default: "",
		Help:  "A suffix for the names of the SRV records that --discovery-srv looks up: _etcd-server-ssl-NAME._tcp and _etcd-server-NAME._tcp.",
		field: func(c *Config) any { return &c.DiscoverySRVName },
	},
	{
		Name: "discovery-endpoints", Section: Clustering, Kind: TextList, Default: "",
		Help:  "Members of another cluster (Holdfast or etcd) that serves as the registry for the initial members of a new cluster. It replaces --initial-cluster and needs --discovery-token.",
		field: func(c *Config) any { return &c.DiscoveryEndpoints },
	},
	{
		Name: "discovery-token", Section: Clustering, Kind: Text, Default: "",
		Help:  "The name of the new cluster in the registry at --discovery-endpoints. The number of members must be there as the value of /_etcd/registry/TOKEN/_config/size. Use a new token for each cluster.",
		field: func(c *Config) any { return &c.DiscoveryToken },
		check: checkDiscoveryToken,
	},
	{
		Name: "discovery-dial-timeout", Section: Clustering, Kind: Duration, Default: "2s", Min: 0, Max: int64(time.Hour),
		Help:  "How long to wait for a connection to --discovery-endpoints, and for the login there.",
		field: func(c *Config) any { return &c.DiscoveryDialTimeout },
	},
	{
		Name: "discovery-request-timeout", Section: Clustering, Kind: Duration, Default: "5s", Min: int64(time.Millisecond), Max: int64(time.Hour),
		Help:  "How long one request to --discovery-endpoints may take.",
		field: func(c *Config) any { return &c.DiscoveryRequestTimeout },
	},
	{
		Name: "discovery-keepalive-time", Section: Clustering, Kind: Duration, Default: "2s", Min: 0, Max: int64(time.Hour),
		Help:  "How often an idle connection to --discovery-endpoints is probed.",
		field: func(c *Config) any { return &c.DiscoveryKeepAliveTime },
	},
	{
		Name: "discovery-keepalive-timeout", Section: Clustering, Kind: Duration, Default: "6s", Min: 0, Max: int64(time.Hour),
		Help:  "How long to wait for the answer to such a probe.",
		field: func(c *Config) any { return &c.DiscoveryKeepAliveTimeout },
	},
	{
		Name: "discovery-insecure-transport", Section: Clustering, Kind: Bool, Default: "true",
		Help:  "Connect to --discovery-endpoints without TLS, unless an endpoint or a certificate asks for it.",
		field: func(c *Config) any { return &c.DiscoveryInsecureTransport },
	},
	{
		Name: "discovery-insecure-skip-tls-verify", Section: Clustering, Kind: Bool, Default: "false",
		Help:  "Do not check the certificate of --discovery-endpoints. For tests only.",
		field: func(c *Config) any { return &c.DiscoveryInsecureSkipVerify },
	},
	{
		Name: "discovery-cert", Section: Clustering, Kind: Text, Default: "",
		Help:  "The client certificate for --discovery-endpoints (PEM).",
		field: func(c *Config) any { return &c.DiscoveryCertFile },
	},
	{
		Name: "discovery-key", Section: Clustering, Kind: Text, Default: "",
		Help:  "The private key of --discovery-cert (PEM).",
		field: func(c *Config) any { return &c.DiscoveryKeyFile },
	},
	{
		Name: "discovery-cacert", Section: Clustering, Kind: Text, Default: "",
		Help:  "The trusted CA certificates for --discovery-endpoints (PEM).",
		field: func(c *Config) any { return &c.DiscoveryCAFile },
	},
	{
		Name: "discovery-user", Section: Clustering, Kind: Text, Default: "",
		Help:  "The user to log in as at --discovery-endpoints: name, or name:password.",
		field: func(c *Config) any { return &c.DiscoveryUser },
	},
	{
		Name: "discovery-password", Section: Clustering, Kind: Text, Default: "",
		Help:  "The password of --discovery-user, which is then the name only.",
		field: func(c *Config) any { return &c.DiscoveryPassword },
	},
	{
		Name: "discovery-fallback", Section: Clustering, Kind: Word, Default: "exit", OneOf: []string{"exit", "proxy"},
		Help:  "What to do when discovery fails. Only exit works, because etcd's proxy no longer exists.",
		field: func(c *Config) any { return &c.DiscoveryFallback },
		check: checkDiscoveryFallback,
	},
	{
		Name: "strict-reconfig-check", Section: Clustering, Kind: Bool, Default: "true",
		Help:  "Refuse membership changes that would cost the cluster its quorum. The setting of the member that receives the request applies.",
		field: func(c *Config) any { return &c.StrictReconfigCheck },
	},
	{
		Name: "pre-vote", Section: Clustering, Kind: Bool, Default: "true",
		Help:  "Ask the other members whether they would vote before starting an election, so that a member that comes back does not disrupt the leader. Without it, a leader whose process has exited is replaced only after --election-timeout.",
		field: func(c *Config) any { return &c.PreVote },
	},
	{
		Name: "leader-priority", Section: Clustering, Kind: Number, Default: "0", Min: -100, Max: 100, Own: true,
		Help:  "How much this member is preferred as leader. The leader transfers leadership to a voter with a higher priority when that one has caught up.",
		field: func(c *Config) any { return &c.LeaderPriority },
	},
	{
		Name: "v2-deprecation", Section: Clustering, Kind: Word, Default: "write-only",
		OneOf:    []string{"not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"},
		Help:     "Which parts of the API and the store of etcd 2 are removed.",
		NoEffect: "Holdfast has neither the API nor the store of etcd 2",
		field:    func(c *Config) any { return &c.V2Deprecation },
	},
	{
		Name: "auto-compaction-mode", Section: Clustering, Kind: Word, Default: "periodic", OneOf: []string{"periodic", "revision"},
		Help:  "The unit of --auto-compaction-retention: periodic (a time) or revision (a number of revisions).",
		field: func(c *Config) any { return &c.AutoCompactionMode },
	},
	{
		Name: "auto-compaction-retention", Section: Clustering, Kind: Retention, Default: "0",
		Help: "How much history automatic compaction keeps: with --auto-compaction-mode=periodic a duration such as 5m, or a number of hours; with revision a number of revisions. 0 switches it off. " +
			"The first periodic compaction runs after that duration, and further ones as often, but at least every hour. Compaction by revision runs every five minutes. The leader's settings apply.",
		field: func(c *Config) any { return &c.AutoCompactionRetention }, check: checkRetention,
	},

	{
		Name: "cert-file", Section: Security, Kind: Text, Default: "",
		Help:  "The certificate that clients see at https:// and unixs:// URLs, followed by any intermediate certificates (PEM). It is read again when it changes, as are all files of this section.",
		field: func(c *Config) any { return &c.CertFile },
	},
	{
		Name: "key-file", Section: Security, Kind: Text, Default: "",
		Help:  "The private key of --cert-file (PEM).",
		field: func(c *Config) any { return &c.KeyFile },
	},
	{
		Name: "client-cert-file", Section: Security, Kind: Text, Default: "",
		Help:     "The certificate with which a member connects to client ports (PEM).",
		NoEffect: "a member never connects to a client port",
		field:    func(c *Config) any { return &c.ClientCertFile },
	},
	{
		Name: "client-key-file", Section: Security, Kind: Text, Default: "",
		Help:     "The private key of --client-cert-file (PEM).",
		NoEffect: "a member never connects to a client port",
		field:    func(c *Config) any { return &c.ClientKeyFile },
	},
	{
		Name: "client-cert-auth", Section: Security, Kind: Bool, Default: "false",
		Help:  "Require a certificate from every client that uses TLS. If authentication is enabled, its common name is the user.",
		field: func(c *Config) any { return &c.ClientCertAuth },
	},
	{
		Name: "client-cert-user", Section: Security, Kind: Word, Default: "common-name", OneOf: []string{"common-name", "uri"}, Own: true,
		Help:  "Which field of a client certificate is the user name. With uri, it is the certificate's URI, such as a SPIFFE ID, and the common name only if there is no URI.",
		field: func(c *Config) any { return &c.ClientCertUser },
	},
	{
		Name: "secret-file", Section: Security, Kind: Text, Default: "", Own: true,
		Help:  "The cluster's secret, from \"holdfast secret new\". The member makes and renews its certificates from it. Default URLs then use TLS, and clients need a certificate unless --client-cert-auth=false is given. The file is read again when it changes.",
		field: func(c *Config) any { return &c.SecretFile },
	},
	{
		Name: "trusted-ca-file", Section: Security, Kind: Text, Default: "",
		Help:  "The trusted CA certificates for clients (PEM). As in etcd, clients need a certificate as soon as this is set.",
		field: func(c *Config) any { return &c.TrustedCAFile },
	},
	{
		Name: "client-crl-file", Section: Security, Kind: Text, Default: "",
		Help:  "The revocation list for the certificates of clients (PEM or DER).",
		field: func(c *Config) any { return &c.ClientCRLFile },
	},
	{
		Name: "client-cert-allowed-hostname", Section: Security, Kind: TextList, Default: "",
		Help:  "Host names or IP addresses. A client's certificate must contain one of them.",
		field: func(c *Config) any { return &c.ClientCertAllowedHostnames },
	},
	{
		Name: "auto-tls", Section: Security, Kind: Bool, Default: "false",
		Help:  "Make a certificate for the client URLs, unless --cert-file is given. Clients can trust the file fixtures/client/cert.pem in the data directory.",
		field: func(c *Config) any { return &c.AutoTLS },
	},
	{
		Name: "self-signed-cert-validity", Section: Security, Kind: Number, Default: "1", Min: 1, Max: 100,
		Help:  "How many years a certificate made by --auto-tls or --peer-auto-tls is valid, or one for the client URLs made from --secret-file.",
		field: func(c *Config) any { return &c.SelfSignedCertValidity },
	},
	{
		Name: "cors", Section: Security, Kind: TextList, Default: "", EtcdDefault: "*",
		Help:  "The origins, such as https://example.com, whose web pages may call the member; * stands for all. Pages from other origins, or under a host name that the member does not know, cannot change data.",
		field: func(c *Config) any { return &c.CORS },
	},
	{
		Name: "host-whitelist", Section: Security, Kind: TextList, Default: "", EtcdDefault: "*",
		Help:  "The host names that HTTP requests without TLS may use. Nothing or * allows all. Web pages under a listed host may call the member, as may pages under the hosts at which it listens or that it advertises.",
		field: func(c *Config) any { return &c.HostWhitelist },
	},
	{
		Name: "peer-cert-file", Section: Security, Kind: Text, Default: "",
		Help:  "The certificate that other members see at https:// and unixs:// peer URLs, followed by any intermediate certificates (PEM).",
		field: func(c *Config) any { return &c.PeerCertFile },
	},
	{
		Name: "peer-key-file", Section: Security, Kind: Text, Default: "",
		Help:  "The private key of --peer-cert-file (PEM).",
		field: func(c *Config) any { return &c.PeerKeyFile },
	},
	{
		Name: "peer-client-cert-file", Section: Security, Kind: Text, Default: "",
		Help:  "The certificate that this member presents when it connects to a peer (PEM). The default is --peer-cert-file.",
		field: func(c *Config) any { return &c.PeerClientCertFile },
	},
	{
		Name: "peer-client-key-file", Section: Security, Kind: Text, Default: "",
		Help:  "The private key of --peer-client-cert-file (PEM).",
		field: func(c *Config) any { return &c.PeerClientKeyFile },
	},
	{
		Name: "peer-client-cert-auth", Section: Security, Kind: Bool, Default: "false",
		Help:  "Require a certificate from every member that connects.",
		field: func(c *Config) any { return &c.PeerClientCertAuth },
	},
	{
		Name: "peer-trusted-ca-file", Section: Security, Kind: Text, Default: "",
		Help:  "The trusted CA certificates for peers (PEM). As in etcd, members that connect need a certificate as soon as this is set.",
		field: func(c *Config) any { return &c.PeerTrustedCAFile },
	},
	{
		Name: "peer-crl-file", Section: Security, Kind: Text, Default: "",
		Help:  "The revocation list for the certificates of members (PEM or DER).",
		field: func(c *Config) any { return &c.PeerCRLFile },
	},
	{
		Name: "peer-cert-allowed-cn", Section: Security, Kind: TextList, Default: "",
		Help:  "Common names. The certificate of every other member must have one of them.",
		field: func(c *Config) any { return &c.PeerCertAllowedCNs },
	},
	{
		Name: "peer-cert-allowed-hostname", Section: Security, Kind: TextList, Default: "",
		Help:  "Host names or IP addresses. The certificate of every other member must contain one of them.",
		field: func(c *Config) any { return &c.PeerCertAllowedHostnames },
	},
	{
		Name: "peer-auto-tls", Section: Security, Kind: Bool, Default: "false",
		Help:  "Make a certificate for the peer URLs in the data directory, unless --peer-cert-file is given. Traffic between members is then encrypted, but members are not authenticated.",
		field: func(c *Config) any { return &c.PeerAutoTLS },
	},
	{
		Name: "peer-skip-client-san-verification", Section: Security, Kind: Bool, Default: "false",
		Help:  "Accept the certificate of a member that connects even if none of its host names and IP addresses matches the source address of the connection.",
		field: func(c *Config) any { return &c.PeerSkipClientSANVerification },
	},
	{
		Name: "cipher-suites", Section: Security, Kind: TextList, Default: "",
		Help:  "The cipher suites that TLS 1.2 may use, by their names in Go's crypto/tls. Without it Go chooses. Those of TLS 1.3 cannot be chosen.",
		field: func(c *Config) any { return &c.CipherSuites },
		check: checkCipherSuites,
	},
	{
		Name: "tls-min-version", Section: Security, Kind: Text, Default: "TLS1.2",
		Help:  "The oldest version of TLS that is accepted: TLS1.2 or TLS1.3.",
		field: func(c *Config) any { return &c.TLSMinVersion },
		check: func(c *Config) string { return checkTLSVersion(c.TLSMinVersion) },
	},
	{
		Name: "tls-max-version", Section: Security, Kind: Text, Default: "",
		Help:  "The newest version of TLS that is accepted: TLS1.2 or TLS1.3. Without it there is no limit.",
		field: func(c *Config) any { return &c.TLSMaxVersion },
		check: func(c *Config) string { return checkTLSVersion(c.TLSMaxVersion) },
	},

	{
		Name: "auth-token", Section: Auth, Kind: Text, Default: "simple",
		Help:  "The kind of token that a client gets for its password: simple, or jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m for JSON web tokens.",
		field: func(c *Config) any { return &c.AuthToken },
	},
	{
		Name: "bcrypt-cost", Section: Auth, Kind: Number, Default: "10", Min: 4, Max: 31,
		Help:  "The cost of hashing a password. Each step doubles it.",
		field: func(c *Config) any { return &c.BcryptCost },
	},
	{
		Name: "auth-token-ttl", Section: Auth, Kind: Number, Default: "300", Min: 0, Max: 1_000_000_000,
		Help:  "How many seconds a simple token lives after its last use.",
		field: func(c *Config) any { return &c.AuthTokenTTL },
	},

	{
		Name: "enable-pprof", Section: Monitoring, Kind: Bool, Default: "false",
		Help:  "Serve Go's profiles under /debug/pprof/ on the HTTP ports for clients. Profiles reveal what the member does and cost CPU time, so do not leave this on where untrusted clients can connect.",
		field: func(c *Config) any { return &c.EnablePprof },
	},
	{
		Name: "metrics", Section: Monitoring, Kind: Word, Default: "basic", OneOf: []string{"basic", "extensive"},
		Help:  "How much /metrics shows. extensive adds a histogram of the duration of each method (grpc_server_handling_seconds).",
		field: func(c *Config) any { return &c.Metrics },
	},
	{
		Name: "listen-metrics-urls", Section: Monitoring, Kind: URLList, Default: "",
		Help:  "Additional URLs that serve only /metrics, /health, /livez and /readyz. They answer as soon as the member starts. With http:// they need no TLS, even if clients do.",
		field: func(c *Config) any { return &c.ListenMetricsURLs },
		check: func(c *Config) string { return checkListenURLs(c.ListenMetricsURLs) },
	},
	{
		Name: "logger", Section: Logging, Kind: Word, Default: "zap", OneOf: []string{"zap"},
		Help:  "The logger. Only zap works.",
		field: func(c *Config) any { return &c.Logger },
	},
	{
		Name: "log-outputs", Section: Logging, Kind: TextList, Default: "default",
		Help:  "Where log lines go: default (standard error), stderr, stdout, or paths of files. The member never waits for an output: up to 4 MiB of lines wait for one that is slow, and further lines are dropped and counted.",
		field: func(c *Config) any { return &c.LogOutputs }, check: checkOutputs,
	},
	{
		Name: "log-level", Section: Logging, Kind: Word, Default: "info",
		OneOf: []string{"debug", "info", "warn", "error", "dpanic", "panic", "fatal"},
		Help:  "The lowest level that is logged.",
		field: func(c *Config) any { return &c.LogLevel },
	},
	{
		Name: "log-format", Section: Logging, Kind: Word, Default: "auto", EtcdDefault: "json",
		OneOf: []string{"json", "console", "auto"},
		Help:  "json (one object a line), console (human-readable), or auto: console when standard error is a terminal, else json.",
		field: func(c *Config) any { return &c.LogFormat },
	},
	{
		Name: "enable-log-rotation", Section: Logging, Kind: Bool, Default: "false",
		Help:  "Rotate the log file by size, as --log-rotation-config-json specifies. --log-outputs must then have exactly one file.",
		field: func(c *Config) any { return &c.EnableLogRotation },
	},
	{
		Name: "log-rotation-config-json", Section: Logging, Kind: Text,
		Default: `{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}`,
		Help:    "With --enable-log-rotation: maxsize is how many MB a log file may have, maxage how many days an old one is kept (0: for ever), maxbackups how many old ones are kept (0: all), localtime names them by local time instead of UTC, compress compresses them with gzip.",
		field:   func(c *Config) any { return &c.LogRotationConfigJSON }, check: checkRotationJSON, SpansLines: true,
	},
	{
		Name: "warning-unary-request-duration", Section: Logging, Kind: Duration, Default: "300ms", Min: 0, Max: int64(24 * time.Hour),
		Help:  "Requests that take longer are logged. 0 means 300ms.",
		field: func(c *Config) any { return &c.WarningUnaryRequestDuration },
	},

	{
		Name: "enable-distributed-tracing", Section: Tracing, Kind: Bool, Default: "false",
		Help:  "Send OpenTelemetry spans of calls to --distributed-tracing-address.",
		field: func(c *Config) any { return &c.EnableDistributedTracing },
	},
	{
		Name: "distributed-tracing-address", Section: Tracing, Kind: Text, Default: "localhost:4317",
		Help:  "The host and port of the collector, which speaks OTLP over gRPC without TLS.",
		field: func(c *Config) any { return &c.TracingAddress },
	},
	{
		Name: "distributed-tracing-service-name", Section: Tracing, Kind: Text, Default: "holdfast", EtcdDefault: "etcd",
		Help:  "The name of the service in the spans; the same for all members.",
		field: func(c *Config) any { return &c.TracingServiceName },
	},
	{
		Name: "distributed-tracing-instance-id", Section: Tracing, Kind: Text, Default: "",
		Help:  "The id of this member in the spans; each member needs its own.",
		field: func(c *Config) any { return &c.TracingInstanceID },
	},
	{
		Name: "distributed-tracing-sampling-rate", Section: Tracing, Kind: Number, Default: "0", Max: 1_000_000,
		Help:  "How many of a million calls are traced. Calls that already belong to a trace follow that trace; with 0 only these are traced.",
		field: func(c *Config) any { return &c.TracingSamplingRate },
	},

	{
		Name: "feature-gates", Section: Features, Kind: Text, Default: "",
		Help:  "etcd's feature gates to switch on or off: Name=true or Name=false, with commas between them. docs/configuration.md says what each does here.",
		field: func(c *Config) any { return &c.FeatureGates }, check: checkGates, SpansLines: true,
	},
	{
		Name: "corrupt-check-time", Section: Features, Kind: Duration, Default: "0s", Min: 0, Max: int64(10000 * time.Hour),
		Help:  "How often the leader has all members hash all their keys, and compares the hashes. 0 means never. In any case the members compare digests of their changes every second, and check their stores every --scrub-interval.",
		field: func(c *Config) any { return &c.CorruptCheckTime },
	},
	{
		Name: "compact-hash-check-time", Section: Features, Kind: Duration, Default: "1m0s", Min: int64(time.Millisecond), Max: int64(10000 * time.Hour),
		Help:  "With --feature-gates=CompactHashCheck=true: how often the leader checks whether there was a compaction whose result the members have not compared yet.",
		field: func(c *Config) any { return &c.CompactHashCheckTime },
	},
	{
		Name: "compaction-batch-limit", Section: Features, Kind: Number, Default: "1000", Min: 0, Max: 1_000_000,
		Help:  "How many revisions one step of a compaction deletes. 0 means 1000. A compaction of a tenth of all versions or more usually has no steps: it deletes them at once, while writes continue.",
		field: func(c *Config) any { return &c.CompactionBatchLimit },
	},
	{
		Name: "compaction-sleep-interval", Section: Features, Kind: Duration, Default: "0s", Min: 0, Max: int64(time.Hour),
		Help:  "The pause between two steps of a compaction. 0 means 10ms.",
		field: func(c *Config) any { return &c.CompactionSleepInterval },
	},
	{
		Name: "watch-progress-notify-interval", Section: Features, Kind: Duration, Default: "10m0s", Min: 0, Max: int64(24 * time.Hour),
		Help:  "How often an idle watcher that wants progress notifications gets one. 0 means 10m; less than 100ms counts as 100ms.",
		field: func(c *Config) any { return &c.WatchProgressNotifyInterval },
	},
	{
		Name: "warning-apply-duration", Section: Features, Kind: Duration, Default: "100ms", Min: 0, Max: int64(24 * time.Hour),
		Help:  "Batches of commands that take longer to apply are logged.",
		field: func(c *Config) any { return &c.WarningApplyDuration },
	},
	{
		Name: "snapshot-catchup-entries", Section: Features, Kind: Number, Default: "5000", Max: 100_000_000,
		Help:  "How many of the newest entries the log keeps for members that lag or come back, in a cluster of several. A member that needs older ones gets a snapshot.",
		field: func(c *Config) any { return &c.CatchUpEntries },
	},
	{
		Name: "bootstrap-defrag-threshold-megabytes", Section: Features, Kind: Number, Default: "0",
		Help:     "Defragment the store at the start if that frees at least this much.",
		NoEffect: "the store frees space automatically",
		field:    func(c *Config) any { return &c.BootstrapDefragThreshold },
	},
	{
		Name: "downgrade-check-time", Section: Features, Kind: Duration, Default: "5s", Min: 0, Max: int64(24 * time.Hour),
		Help:     "How often the leader checks whether a downgrade is complete.",
		NoEffect: "members tell each other their versions when they connect",
		field:    func(c *Config) any { return &c.DowngradeCheckTime },
	},
	{
		Name: "max-learners", Section: Features, Kind: Number, Default: "1", Min: 0, Max: 1000,
		Help:  "How many learners a cluster may have.",
		field: func(c *Config) any { return &c.MaxLearners },
	},

	{
		Name: "force-new-cluster", Section: Unsafe, Kind: Bool, Default: "false",
		Help:  "Make this member a cluster of its own, with all its data, and remove all others. For the last survivor of a cluster that has lost its quorum for good. UNSAFE: writes that only the lost members had acknowledged are lost, and if those members still run there are two clusters. Remove the flag before the next start.",
		field: func(c *Config) any { return &c.ForceNewCluster },
	},
	{
		Name: "unsafe-no-fsync", Section: Unsafe, Kind: Bool, Default: "false",
		Help:  "Never wait for the disk. UNSAFE: a power cut loses acknowledged writes and may make the data unreadable.",
		field: func(c *Config) any { return &c.UnsafeNoFsync },
	},

	{
		Name: "config-file", Section: Member, Kind: Text, Default: "", OnlyFlag: true,
		Help:  "A YAML file with the settings, under the names of the flags. With it, other flags and the environment are ignored.",
		field: func(c *Config) any { return &c.ConfigFile },
	},
	{
		Name: "version", Section: Member, Kind: Bool, Default: "false", OnlyFlag: true,
		Help:  "Print the version and exit.",
		field: func(c *Config) any { return &c.Version },
	},
}
