package config

import "time"

// ownSection has the rows of the table under the heading Holdfast. etcd has none of them.
var ownSection = []Setting{
	{
		Name: "audit-log", Section: Holdfast, Kind: Text, Default: "", Own: true,
		Help:  "A file for one line of JSON about each change, login and refusal of the whole cluster. --log-rotation-config-json sets when the file is rotated and how long old files are kept.",
		field: func(c *Config) any { return &c.AuditLog },
	},
	{
		Name: "audit-required", Section: Holdfast, Kind: Bool, Default: "false", Own: true,
		Help:  "Refuse changes from clients at this member while --audit-log cannot be written.",
		field: func(c *Config) any { return &c.AuditRequired }, check: checkAuditFile,
	},
	{
		Name: "audit-skip-prefix", Section: Holdfast, Kind: TextList, Default: "", Own: true,
		Help:  "Changes that touch only keys with one of these prefixes are left out of --audit-log.",
		field: func(c *Config) any { return &c.AuditSkipPrefix }, check: checkAuditFile,
	},
	{
		Name: "audit-skip-user", Section: Holdfast, Kind: TextList, Default: "", Own: true,
		Help:  "Changes by these users are left out of --audit-log. Refused requests are still logged.",
		field: func(c *Config) any { return &c.AuditSkipUser }, check: checkAuditFile,
	},
	{
		Name: "auto-compaction-retention-revisions", Section: Holdfast, Kind: Number, Default: "0", Own: true, Max: 1 << 62,
		Help:  "How many revisions are kept in addition to a periodic --auto-compaction-retention. A revision is compacted when neither setting keeps it. 0 switches it off.",
		field: func(c *Config) any { return &c.AutoCompactionRetentionRevisions },
	},
	{
		Name: "peers", Section: Holdfast, Kind: TextList, Default: "", Own: true,
		Help:  "All members of the cluster: hosts, or name=https://host:port. It replaces --initial-cluster, and is the same on every machine and at every start. The member finds itself in the list by --name or by its addresses, and takes its default URLs from there. An emptied or newly listed member joins by itself. It needs verified peer certificates.",
		field: func(c *Config) any { return &c.Peers }, check: checkPeers,
	},
	{
		Name: "peers-file", Section: Holdfast, Kind: Text, Default: "", Own: true,
		Help:  "A file with the list of --peers: items on lines or between commas, and comments after #. It is read again when it changes.",
		field: func(c *Config) any { return &c.PeersFile },
	},
	{
		Name: "peers-remove-after", Section: Holdfast, Kind: Duration, Default: "5m0s", Own: true, Min: int64(time.Second), Max: int64(10000 * time.Hour),
		Help:  "How long a member must be both missing from the list of --peers and unreachable before the leader removes it.",
		field: func(c *Config) any { return &c.PeersRemoveAfter },
	},
	{
		Name: "auto-promote-learners", Section: Holdfast, Kind: Bool, Default: "false", Own: true,
		Help:  "Promote a learner as soon as it runs and has caught up. The leader's setting applies. Learners in the list of --peers are always promoted.",
		field: func(c *Config) any { return &c.AutoPromoteLearners },
	},
	{
		Name: "console", Section: Holdfast, Kind: Word, Default: "on", EtcdDefault: "off", OneOf: []string{"on", "write", "off"}, Own: true,
		Help:  "Serve the web console at / of the client URLs. Without users and client certificates, only browsers on the member's own machine get in, and can only read; write lets these browsers change data too. off closes the console.",
		field: func(c *Config) any { return &c.BrowserConsole },
	},
	{
		Name: "listen-console-urls", Section: Holdfast, Kind: URLList, Default: "", Own: true,
		Help:  "Serve the console at these URLs instead of the client URLs. A browser there needs no client certificate: it may sign in with a user's password instead.",
		field: func(c *Config) any { return &c.ListenConsoleURLs }, check: checkConsoleLocation,
	},
	{
		Name: "import-etcd", Section: Holdfast, Kind: Bool, Default: "false", Own: true,
		Help:  "If the data directory is that of an etcd that is the only member of its cluster, convert it at the start. etcd's files are kept in it, in member.before-holdfast-TIME.",
		field: func(c *Config) any { return &c.ImportEtcd },
	},
	{
		Name: "strict-permissions", Section: Holdfast, Kind: Bool, Default: "false", Own: true,
		Help:  "Refuse to start, instead of warning, when the data directory is open to other users.",
		field: func(c *Config) any { return &c.StrictPermissions },
	},
	{
		Name: "memory-bytes", Section: Holdfast, Kind: Bytes, Default: "0", Own: true, Min: 0, Max: 1 << 46,
		Help:  "The memory that the member may use. 0 means the limit of its container or control group, or the memory of the machine. Go's runtime gets a limit below it, unless GOMEMLIMIT is set. Defaults are at most a share of it: a quarter for --index-bytes and --max-watch-bytes, an eighth for --answer-budget-bytes and --max-pending-bytes, a sixteenth for --cache-bytes, --block-cache-bytes and --garbage-bytes, and a thirty-second for --watch-cache-bytes.",
		field: func(c *Config) any { return &c.MemoryBytes },
	},
	{
		Name: "cache-bytes", Section: Holdfast, Kind: Bytes, Default: "32MiB", Own: true, Min: 0, Max: 1 << 46,
		Help:  "Memory for the cache of the latest versions of keys (0 switches it off). For small values that are written again and again, like the leases of Kubernetes nodes, it grows to five times as much, but by a thirty-second of --memory-bytes at most.",
		field: func(c *Config) any { return &c.CacheBytes },
	},
	{
		Name: "index-bytes", Section: Holdfast, Kind: Bytes, Default: "512MiB", Own: true, Min: 0, Max: 1 << 46,
		Help:  "Memory for an index of all keys, 35 bytes for each. With it a put need not look up the version that it replaces. The member builds the index when these lookups have become expensive, in stores of a few hundred thousand keys and more, and only if all keys fit (0 switches it off).",
		field: func(c *Config) any { return &c.IndexBytes },
	},
	{
		Name: "block-cache-bytes", Section: Holdfast, Kind: Bytes, Default: "64MiB", Own: true, Min: mib, Max: 1 << 46,
		Help:  "Memory for the storage engine's cache of blocks.",
		field: func(c *Config) any { return &c.BlockCacheBytes },
	},
	{
		Name: "garbage-bytes", Section: Holdfast, Kind: Bytes, Default: "20MiB", Own: true, Min: mib, Max: 1 << 46,
		Help:  "How much garbage may accumulate in memory before Go's garbage collector runs; more if the heap is large, and up to four times as much under a high load. A smaller value takes more CPU time. GOGC in the environment takes precedence.",
		field: func(c *Config) any { return &c.GarbageBytes },
	},
	{
		// 10 ms would save twice as much processor time, but increases the p99 of puts at a steady rate by half.
		Name: "timer-slack", Section: Holdfast, Kind: Duration, Default: "5ms", Own: true, Min: 0, Max: int64(10 * time.Millisecond),
		Help:  "The timer slack: how late the operating system may wake the threads of the process. A larger value saves CPU time. While a compaction deletes, it is at most 0.2 ms. 0 leaves the system's own value, and so does a system whose value is larger. To set it, the program restarts itself once, with the same process id. Only on Linux with more than one CPU.",
		field: func(c *Config) any { return &c.TimerSlack },
	},
	{
		Name: "huge-pages", Section: Holdfast, Kind: Bool, Default: "true", Own: true,
		Help:  "Put the buffers of the storage engine into huge pages, which saves CPU time. To do that, the program restarts itself once, with the same process id. GLIBC_TUNABLES in the environment takes precedence. Only on Linux with glibc 2.35 or later, and not with the static binaries of a release.",
		field: func(c *Config) any { return &c.HugePages },
	},
	{
		Name: "answer-budget-bytes", Section: Holdfast, Kind: Bytes, Default: "256MiB", Own: true, Min: mib, Max: 1 << 46,
		Help:  "Memory for all large answers that are built whole, until their clients have read them: sorted ranges, answers to writes, and all answers with gzip or --grpc-server=grpc-go. Further ones wait. One that is larger than the budget is refused. Ranges in key order are sent piece by piece, and may be larger.",
		field: func(c *Config) any { return &c.AnswerBudgetBytes },
	},
	{
		Name: "watch-cache-bytes", Section: Holdfast, Kind: Bytes, Default: "16MiB", Own: true, Min: kib, Max: 1 << 46,
		Help:  "Memory for the latest changes. Watchers that lag a little are served from it, without reading the store. While they need older changes, it grows to 16 times as much, or a sixteenth of --memory-bytes if that is less.",
		field: func(c *Config) any { return &c.WatchCacheBytes },
	},
	{
		Name: "max-connections", Section: Holdfast, Kind: Number, Default: "0", Own: true, Min: 0, Max: 1 << 24,
		Help:  "How many connections each client port accepts at a time; one address may have three quarters of them. 0 means as many as the process may open files, 65536 at most.",
		field: func(c *Config) any { return &c.MaxConnections },
	},
	{
		Name: "max-handshakes", Section: Holdfast, Kind: Number, Default: "2048", Own: true, Min: 1, Max: 1 << 20,
		Help:  "How many connections of each client port may be in their TLS handshake, or may not have sent a request yet; one address may have three quarters of them. If more arrive, the connections that have waited longest are closed first.",
		field: func(c *Config) any { return &c.MaxHandshakes },
	},
	{
		Name: "max-streams", Section: Holdfast, Kind: Number, Default: "65536", Own: true, Min: 1, Max: 1 << 24,
		Help:  "How many streaming calls (watches, keep-alives, streamed reads) all clients together may have open; one address may have three quarters of them.",
		field: func(c *Config) any { return &c.MaxStreams },
	},
	{
		Name: "max-websockets", Section: Holdfast, Kind: Number, Default: "10000", Own: true, Min: 1, Max: 1 << 24,
		Help:  "How many WebSockets the JSON gateway may have open; one address may have three quarters of them.",
		field: func(c *Config) any { return &c.MaxWebSockets },
	},
	{
		Name: "max-watch-streams", Section: Holdfast, Kind: Number, Default: "100000", Own: true, Min: 1, Max: 1 << 24,
		Help:  "How many watch streams may be open, including calls that wait for a lock or an election; one connection may have a fifth of them.",
		field: func(c *Config) any { return &c.MaxWatchStreams },
	},
	{
		Name: "max-watches", Section: Holdfast, Kind: Number, Default: "2000000", Own: true, Min: 1, Max: 1 << 30,
		Help:  "How many watches this member may have; one stream may have a quarter of them.",
		field: func(c *Config) any { return &c.MaxWatches },
	},
	{
		Name: "max-watch-bytes", Section: Holdfast, Kind: Bytes, Default: "2GiB", Own: true, Min: kib, Max: 1 << 46,
		Help:  "Memory for all watches together, including the keys that they watch.",
		field: func(c *Config) any { return &c.MaxWatchBytes },
	},
	{
		Name: "max-pending-requests", Section: Holdfast, Kind: Number, Default: "65536", Own: true, Min: 1, Max: 1 << 24,
		Help:  "How many write requests may wait at this member until they are committed. Further ones are refused at once.",
		field: func(c *Config) any { return &c.MaxPendingRequests },
	},
	{
		Name: "max-pending-bytes", Section: Holdfast, Kind: Bytes, Default: "256MiB", Own: true, Min: kib, Max: 1 << 46,
		Help:  "The total size of the write requests that may wait until they are committed. The same limit holds for the memory of all requests that are arriving or being served, by their size when they are decoded; there it is at least enough for eight of the largest requests. Further ones are refused at once.",
		field: func(c *Config) any { return &c.MaxPendingBytes },
	},
	{
		Name: "group-commit-interval", Section: Holdfast, Kind: Duration, Default: "2ms", Own: true, Min: 0, Max: int64(20 * time.Millisecond),
		Help:  "How long writes are batched for one sync of the log, if at least 1.25 arrive in that time on average: 625 a second with the default. It saves CPU time, and delays a write by half the interval on average. The leader keeps the interval only while it measures no loss of write throughput. 0 starts each sync as early as possible.",
		field: func(c *Config) any { return &c.GroupCommitInterval },
	},
	{
		Name: "view-max-age", Section: Holdfast, Kind: Duration, Default: "5m0s", Own: true, Min: int64(time.Second), Max: int64(24 * time.Hour),
		Help:  "How long a client may take to read a RangeStream or a large answer. Until then the space of keys that are deleted meanwhile is not freed.",
		field: func(c *Config) any { return &c.ViewMaxAge },
	},
	{
		Name: "archive", Section: Holdfast, Kind: Text, Default: "", Own: true,
		Help:  "Where the cluster archives all its changes, so that \"holdfast restore\" can bring back any revision and any second: a directory that all members reach, or an S3-compatible bucket, as s3://bucket/prefix?endpoint=URL&region=NAME.",
		field: func(c *Config) any { return &c.Archive }, check: checkArchiveLocation,
	},
	{
		Name: "archive-keep", Section: Holdfast, Kind: Duration, Default: "720h0m0s", Own: true, Min: int64(24 * time.Hour), Max: int64(1_000_000 * time.Hour),
		Help:  "How long the archive keeps history.",
		field: func(c *Config) any { return &c.ArchiveKeep },
	},
	{
		Name: "archive-spool", Section: Holdfast, Kind: Bytes, Default: "10GiB", Own: true, Min: 0, Max: 1 << 46,
		Help:  "How much disk space the member may use to spool changes while the archive is unreachable; they are uploaded when it is back. Unless you set it, it is at most a tenth of the disk. 0 switches spooling off.",
		field: func(c *Config) any { return &c.ArchiveSpool },
	},
	{
		Name: "encryption-key", Section: Holdfast, Kind: TextList, Default: "", Own: true,
		Help:  "Files with master keys from \"holdfast key new\", or unix:// addresses of Kubernetes KMS v2 plugins. With a key, a new data directory and the archive are encrypted. Any one of the keys can decrypt them. A file is read again when it changes.",
		field: func(c *Config) any { return &c.EncryptionKey },
	},
	{
		Name: "recovery-key", Section: Holdfast, Kind: TextList, Default: "", Own: true,
		Help:  "Files with public keys from \"holdfast key new --recovery\". Their private keys can also decrypt everything that --encryption-key encrypts.",
		field: func(c *Config) any { return &c.RecoveryKey },
	},
	{
		Name: "encrypt-data-dir", Section: Holdfast, Kind: Bool, Default: "true", Own: true,
		Help:  "With false, a new data directory is not encrypted although there is an --encryption-key. The key still opens an encrypted directory and encrypts the archive. Use it to go back to unencrypted members.",
		field: func(c *Config) any { return &c.EncryptDataDir },
	},
	{
		Name: "scratch-dir", Section: Holdfast, Kind: Text, Default: "", Own: true,
		Help:  "A directory in memory or on an encrypted volume. A member with an encrypted data directory writes the unencrypted etcd snapshot there, for \"snapshot save\" and --follow, and refuses both without it. Other members use their data directory.",
		field: func(c *Config) any { return &c.ScratchDir },
	},
	{
		Name: "follow", Section: Holdfast, Kind: URLList, Default: "", Own: true,
		Help:  "Members of an etcd or another Holdfast cluster, as URLs. A new cluster copies that source and follows it: it has the same keys, revisions and leases, until it takes over. Set it on every member, because whichever member is the leader does the copying. It has no effect on a cluster that was not made in this way.",
		field: func(c *Config) any { return &c.Follow }, check: checkFollowURLs,
	},
	{
		Name: "follow-front", Section: Holdfast, Kind: Bool, Default: "true", Own: true,
		Help:  "While the cluster follows, pass the writes of its clients on to --follow, and let reads wait for the latest write there. Without it, writes are refused, and reads may be a moment old.",
		field: func(c *Config) any { return &c.FollowFront },
	},
	{
		Name: "follow-cacert", Section: Holdfast, Kind: Text, Default: "", Own: true,
		Help:  "The trusted CA certificates for --follow (PEM). Without it, those of the operating system are. This file and the next two are read again when they change.",
		field: func(c *Config) any { return &c.FollowCAFile },
	},
	{
		Name: "follow-cert", Section: Holdfast, Kind: Text, Default: "", Own: true,
		Help:  "The client certificate for --follow (PEM).",
		field: func(c *Config) any { return &c.FollowCertFile },
	},
	{
		Name: "follow-key", Section: Holdfast, Kind: Text, Default: "", Own: true,
		Help:  "The private key of --follow-cert (PEM).",
		field: func(c *Config) any { return &c.FollowKeyFile }, check: checkFollowKey,
	},
	{
		Name: "follow-insecure", Section: Holdfast, Kind: Bool, Default: "false", Own: true,
		Help:  "Allow --follow to connect to other machines without TLS. Anybody on the network path can then read and change what is copied.",
		field: func(c *Config) any { return &c.FollowInsecure },
	},
	{
		Name: "follow-user", Section: Holdfast, Kind: Text, Default: "", Own: true,
		Help:  "The user to log in as at --follow. If the source has authentication enabled, the user needs the role root.",
		field: func(c *Config) any { return &c.FollowUser },
	},
	{
		Name: "follow-password-file", Section: Holdfast, Kind: Text, Default: "", Own: true,
		Help:  "A file with the password of --follow-user. It is read at each login.",
		field: func(c *Config) any { return &c.FollowPasswordFile }, check: checkFollowUser,
	},
	{
		Name: "scrub-interval", Section: Holdfast, Kind: Duration, Default: "24h0m0s", Own: true, Min: 0, Max: int64(10000 * time.Hour),
		Help:  "How often the member reads its whole store in the background and checks it: checksums, history against versions, counters. 0 means never. A check that a restart interrupts continues afterwards.",
		field: func(c *Config) any { return &c.ScrubInterval },
	},
	{
		Name: "scrub-bytes", Section: Holdfast, Kind: Bytes, Default: "4MiB", Own: true, Min: 4 * kib, Max: 1 << 40,
		Help:  "How much of the store that check reads in a second, at most. It takes at most 2% of one CPU in any case.",
		field: func(c *Config) any { return &c.ScrubBytes },
	},
	{
		Name: "snapshot-rate-bytes", Section: Holdfast, Kind: Bytes, Default: "0", Own: true, Min: 0, Max: 1 << 40,
		Help:  "The total rate, in bytes a second, at which this member sends snapshots to members that lag behind its log (0 sets no limit).",
		field: func(c *Config) any { return &c.SnapshotRateBytes },
	},
	{
		Name: "snapshot-max-age", Section: Holdfast, Kind: Duration, Default: "1h0m0s", Own: true, Min: int64(time.Second), Max: int64(7 * 24 * time.Hour),
		Help:  "How long another member may take to receive a snapshot. Until then the space of keys that are deleted meanwhile is not freed. A transfer that takes longer continues with a newer state, of which only the differences are sent.",
		field: func(c *Config) any { return &c.SnapshotMaxAge },
	},
	{
		Name: "max-snapshots-sending", Section: Holdfast, Kind: Number, Default: "2", Own: true, Min: 1, Max: 64,
		Help:  "How many members may receive a snapshot from this member at the same time.",
		field: func(c *Config) any { return &c.MaxSnapshotsSending },
	},
	{
		Name: "grpc-server", Section: Holdfast, Kind: Word, Default: "fast", Own: true, OneOf: []string{"fast", "grpc-go"},
		Help:  "The gRPC server for clients. fast is Holdfast's own, which needs a fraction of the CPU time. grpc-go is the usual one in Go. Reverse proxies that offer both HTTP/1.1 and HTTP/2 over TLS always get fast.",
		field: func(c *Config) any { return &c.GRPCServer },
	},
	{
		Name: "turn-clients-away", Section: Holdfast, Kind: Bool, Default: "true", Own: true,
		Help:  "While this member's disk stalls or its links to the others are cut, refuse the calls that need a majority and end watch and keep-alive streams, so that clients use another member. With false such calls wait and time out, as in etcd.",
		field: func(c *Config) any { return &c.TurnClientsAway },
	},
	{
		Name: "dictionaries", Section: Holdfast, Kind: Bool, Default: "true", Own: true,
		Help:  "Compress values with dictionaries of the text that three or more keys have in common. A dictionary keeps that text after the keys are deleted, until defrag --purge. With false, the member stores new values as they are, and defrag --purge removes its dictionaries.",
		field: func(c *Config) any { return &c.Dictionaries },
	},
	{
		Name: "min-free-bytes", Section: Holdfast, Kind: Bytes, Default: "256MiB", Own: true, Min: 0, Max: 1 << 46,
		Help:  "Free disk space below which puts are refused, so that deletes and compactions still fit. By default a disk below 2 GiB keeps an eighth free, and at least 16 MiB. 0 switches the check off: a member whose disk is then full stops, and starts again only when there is free space.",
		field: func(c *Config) any { return &c.MinFreeBytes },
	},
}
