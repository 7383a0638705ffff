package config

import "time"

// holdfastSettings returns the rows under the heading Holdfast. etcd has none of them.
func (c *Config) holdfastSettings() []Setting {
	return under(Holdfast,
		text(&c.AuditLog, "audit-log", "").
			help("A file for one line of JSON about each change, login and refusal of the whole cluster. --log-rotation-config-json sets when the file is rotated and how long old files are kept."),
		boolean(&c.AuditRequired, "audit-required", "false").checked(checkAuditFile).
			help("Refuse changes from clients at this member while --audit-log cannot be written."),
		textList(&c.AuditSkipPrefix, "audit-skip-prefix", "").checked(checkAuditFile).
			help("Changes that touch only keys with one of these prefixes are left out of --audit-log."),
		textList(&c.AuditSkipUser, "audit-skip-user", "").checked(checkAuditFile).
			help("Changes by these users are left out of --audit-log. Refused requests are still logged."),
		number(&c.AutoCompactionRetentionRevisions, "auto-compaction-retention-revisions", "0").between(0, 1<<62).
			help("How many revisions are kept in addition to a periodic --auto-compaction-retention. A revision is compacted when neither setting keeps it. 0 switches it off."),
		textList(&c.Peers, "peers", "").checked(checkPeers).
			help("All members of the cluster: hosts, or name=https://host:port. It replaces --initial-cluster, and "+
				"is the same on every machine and at every start. The member finds itself in the list by --name or "+
				"by its addresses, and takes its default URLs from there. An emptied or newly listed member joins "+
				"by itself. A new item that ends in :observer joins as an observer. "+
				"It needs verified peer certificates."),
		text(&c.PeersFile, "peers-file", "").
			help("A file with the list of --peers: items on lines or between commas, and comments after #. It is read again when it changes."),
		duration(&c.PeersRemoveAfter, "peers-remove-after", "5m0s").lasting(time.Second, 10000*time.Hour).
			help("How long a member must be both missing from the list of --peers and unreachable before the leader removes it."),
		boolean(&c.BootstrapWithMajority, "bootstrap-with-majority", "false").
			help("Let a majority of --initial-cluster bootstrap a new cluster while the other members are silent, as "+
				"in etcd. Then members that have lost their disks can serve an empty store, although another one "+
				"still has the data. Read only when the data directory is new."),
		boolean(&c.NewAddresses, "new-addresses", "false").
			help("Set it on all members after machines have got new addresses. The member looks for the others at "+
				"the URLs in --peers or --initial-cluster, and the cluster records its own new peer URL. No write "+
				"is lost. Remove it afterwards, or a copy of the member's disk could take the member's place."),
		duration(&c.ShutdownDelay, "shutdown-delay", "0s").lasting(0, 10*time.Minute).
			help("How long the member continues to serve after SIGTERM, so that Kubernetes can first take it out of its Service. The time that the member gets to stop must be at least 6 seconds longer."),
		boolean(&c.AutoPromoteLearners, "auto-promote-learners", "false").
			help("Promote a learner as soon as it runs and has caught up. The leader's setting applies. Learners in the list of --peers are always promoted."),
		word(&c.BrowserConsole, "console", "on").oneOf("on", "write", "off").asEtcd("off").
			help("Serve the web console at / of the client URLs. Without users and client certificates, only browsers on the member's own machine get in, and can only read; write lets these browsers change data too. off closes the console."),
		urlList(&c.ListenConsoleURLs, "listen-console-urls", "").checked(checkConsoleLocation).
			help("Serve the console at these URLs instead of the client URLs. A browser there needs no client certificate: it may sign in with a user's password instead."),
		boolean(&c.ImportEtcd, "import-etcd", "false").
			help("If the data directory is that of an etcd that is the only member of its cluster, convert it at the start. etcd's files are kept in it, in member.before-holdfast-TIME."),
		duration(&c.SnapDBInterval, "snap-db-interval", "1h0m0s").lasting(0, 24*time.Hour).
			help("In a data directory that was made under the name etcd, member/snap/db is a snapshot. "+
				"This is the longest time between two renewals while keys change; "+
				"a small store renews it every minute. "+
				"With 0 the file is a placeholder without data."),
		boolean(&c.StrictPermissions, "strict-permissions", "false").
			help("Refuse to start, instead of warning, when the data directory is open to other users."),
		size(&c.MemoryBytes, "memory-bytes", "0").between(0, 1<<46).
			help("The memory that the member may use. 0 means the limit of its container or control group, or the memory of the machine. Go's runtime gets a limit below it, unless GOMEMLIMIT is set. Defaults are at most a share of it: a quarter for --index-bytes and --max-watch-bytes, an eighth for --answer-budget-bytes and --max-pending-bytes, a sixteenth for --cache-bytes, --block-cache-bytes and --garbage-bytes, and a thirty-second for --watch-cache-bytes."),
		size(&c.CacheBytes, "cache-bytes", "32MiB").between(0, 1<<46).
			help("Memory for the cache of the latest versions of keys (0 switches it off)."),
		size(&c.IndexBytes, "index-bytes", "512MiB").between(0, 1<<46).
			help("Memory for an index of all keys, 35 bytes for each. With it a put need not look up the version that it replaces. The member builds the index when these lookups have become expensive, in stores of a few hundred thousand keys or with large values, and only if all keys fit (0 switches it off)."),
		size(&c.BlockCacheBytes, "block-cache-bytes", "64MiB").between(mib, 1<<46).
			help("Memory for the storage engine's cache of blocks."),
		size(&c.GarbageBytes, "garbage-bytes", "20MiB").between(mib, 1<<46).
			help("How much garbage may accumulate in memory before Go's garbage collector runs; less if the heap is small, more if it is large, and up to four times as much under a high load. A smaller value takes more CPU time. GOGC in the environment takes precedence."),
		// 10 ms would save twice as much processor time, but increases the p99 of puts at a steady rate by half.
		duration(&c.TimerSlack, "timer-slack", "5ms").lasting(0, 10*time.Millisecond).
			help("The timer slack: how late the operating system may wake the threads of the process. A larger value saves CPU time. While a compaction deletes, it is at most 0.2 ms. 0 leaves the system's own value, and so does a system whose value is larger. To set it, the program restarts itself once, with the same process id. Only on Linux with more than one CPU."),
		size(&c.AnswerBudgetBytes, "answer-budget-bytes", "256MiB").between(mib, 1<<46).
			help("Memory for all large responses that are built whole, until their clients have read them: sorted ranges, responses to writes, and all responses with gzip or --grpc-server=grpc-go. Further ones wait. One that is larger than the budget is refused. Ranges in key order are sent piece by piece, and may be larger."),
		size(&c.WatchCacheBytes, "watch-cache-bytes", "16MiB").between(kib, 1<<46).
			help("Memory for the latest changes. Watchers that lag a little are served from it, without reading the store. While they need older changes, it grows to 16 times as much, or a sixteenth of --memory-bytes if that is less."),
		number(&c.MaxConnections, "max-connections", "0").between(0, 1<<24).
			help("How many connections each client port accepts at a time; one address may have three quarters of them. With 0, all client ports share what the limit of open files leaves, 65536 at most."),
		number(&c.MaxHandshakes, "max-handshakes", "2048").between(1, 1<<20).
			help("How many connections of each client port may be in their TLS handshake, or may not have sent a request yet; one address may have three quarters of them. If more arrive, the connections that have waited longest are closed first."),
		number(&c.MaxStreams, "max-streams", "65536").between(1, 1<<24).
			help("How many streaming calls (watches, keep-alives, streamed reads) all clients together may have open; one address may have three quarters of them."),
		number(&c.MaxWebSockets, "max-websockets", "10000").between(1, 1<<24).
			help("How many WebSockets the JSON gateway may have open; one address may have three quarters of them."),
		number(&c.MaxWatchStreams, "max-watch-streams", "100000").between(1, 1<<24).
			help("How many watch streams may be open, including calls that wait for a lock or an election; one connection may have a fifth of them."),
		number(&c.MaxWatches, "max-watches", "2000000").between(1, 1<<30).
			help("How many watches this member may have; one stream may have a quarter of them."),
		size(&c.MaxWatchBytes, "max-watch-bytes", "2GiB").between(kib, 1<<46).
			help("Memory for all watches together, including the keys that they watch."),
		number(&c.MaxPendingRequests, "max-pending-requests", "65536").between(1, 1<<24).
			help("How many write requests may wait at this member until they are committed. Further ones are refused at once."),
		size(&c.MaxPendingBytes, "max-pending-bytes", "256MiB").between(kib, 1<<46).
			help("The total size of the write requests that may wait until they are committed. The same limit holds for the memory of all requests that are arriving or being served, by their size when they are decoded; there it is at least enough for eight of the largest requests. Further ones are refused at once."),
		duration(&c.GroupCommitInterval, "group-commit-interval", "2ms").lasting(0, 20*time.Millisecond).
			help("How long writes are batched for one sync of the log, "+
				"if at least 1.25 arrive in that time on average: 625 a second with the default. "+
				"It saves CPU time, and delays a write by half the interval on average. "+
				"While all writes are the transactions of Kubernetes below /registry/, the time is 2.5 times as long. "+
				"The leader batches only while the total rate of writes stays within 5 %. "+
				"0 starts each sync as early as possible."),
		duration(&c.ViewMaxAge, "view-max-age", "5m0s").lasting(time.Second, 24*time.Hour).
			help("How long a client may take to read a RangeStream or a large response. Until then the space of keys that are deleted meanwhile is not freed."),
		text(&c.Arbiter, "arbiter", "").checked(checkArbiterLocation).
			help("An S3-compatible bucket at a third place that lets either of two voters go on when the other "+
				"fails, as s3://bucket/prefix?endpoint=URL&region=NAME. Both voters need the same value. The "+
				"bucket must obey conditional writes, and must never be restored or replicated."),
		text(&c.Archive, "archive", "").checked(checkArchiveLocation).
			help("Where the cluster archives all its changes, so that \"holdfast restore\" can bring back any revision and any second: a directory that all members reach, or an S3-compatible bucket, as s3://bucket/prefix?endpoint=URL&region=NAME."),
		duration(&c.ArchiveKeep, "archive-keep", "720h0m0s").lasting(24*time.Hour, 1_000_000*time.Hour).
			help("How long the archive keeps history."),
		size(&c.ArchiveSpool, "archive-spool", "10GiB").between(0, 1<<46).
			help("How much disk space the member may use to spool changes while the archive is unreachable; they are uploaded when it is back. Unless you set it, it is at most a tenth of the disk. 0 switches spooling off."),
		textList(&c.EncryptionKey, "encryption-key", "").
			help("Files with master keys from \"holdfast key new\", or unix:// addresses of Kubernetes KMS v2 "+
				"plugins. With a key, the data directory and the archive are encrypted. A member encrypts an "+
				"existing directory when it starts. Any one of the keys can decrypt them. A file is read again "+
				"when it changes."),
		textList(&c.RecoveryKey, "recovery-key", "").
			help("Files with public keys from \"holdfast key new --recovery\". Their private keys can also decrypt everything that --encryption-key encrypts."),
		boolean(&c.EncryptDataDir, "encrypt-data-dir", "true").
			help("With false, a new or unencrypted data directory stays unencrypted although there is an "+
				"--encryption-key. The key still opens an encrypted directory and encrypts the archive. Use it to "+
				"encrypt only the archive, or to go back to unencrypted members."),
		text(&c.ScratchDir, "scratch-dir", "").
			help("A directory for temporary files. \"snapshot save\" uses it if the data directory has too little "+
				"room, and for that it can be on any other disk. A member with an encrypted data directory needs "+
				"it for --follow, which writes an unencrypted etcd snapshot there. It should then be in memory or "+
				"on an encrypted volume."),
		urlList(&c.Follow, "follow", "").checked(checkFollowURLs).
			help("Members of an etcd or another Holdfast cluster, as URLs. A new cluster copies that source and follows it: it has the same keys, revisions and leases, until it takes over. Set it on every member, because whichever member is the leader does the copying. It has no effect on a cluster that was not made in this way."),
		boolean(&c.FollowFront, "follow-front", "true").
			help("While the cluster follows, pass the writes of its clients on to --follow, and let reads wait for the latest write there. Without it, writes are refused, and reads may be a moment old."),
		text(&c.FollowCAFile, "follow-cacert", "").
			help("The trusted CA certificates for --follow (PEM). Without it, those of the operating system are. This file and the next two are read again when they change."),
		text(&c.FollowCertFile, "follow-cert", "").
			help("The client certificate for --follow (PEM)."),
		text(&c.FollowKeyFile, "follow-key", "").checked(checkFollowKey).
			help("The private key of --follow-cert (PEM)."),
		boolean(&c.FollowInsecure, "follow-insecure", "false").
			help("Allow --follow to connect to other machines without TLS. Anybody on the network path can then read and change what is copied."),
		text(&c.FollowUser, "follow-user", "").
			help("The user to log in as at --follow. If the source has authentication enabled, the user needs the role root."),
		text(&c.FollowPasswordFile, "follow-password-file", "").checked(checkFollowUser).
			help("A file with the password of --follow-user. It is read at each login."),
		duration(&c.ScrubInterval, "scrub-interval", "24h0m0s").lasting(0, 10000*time.Hour).
			help("How often the member reads its whole store in the background and checks it: checksums, history against versions, counters. 0 means never. A check that a restart interrupts continues afterwards."),
		size(&c.ScrubBytes, "scrub-bytes", "4MiB").between(4*kib, 1<<40).
			help("How much of the store that check reads in a second, at most. It takes at most 2% of one CPU in any case."),
		size(&c.SnapshotRateBytes, "snapshot-rate-bytes", "0").between(0, 1<<40).
			help("The total rate, in bytes a second, at which this member sends snapshots to members that lag behind its log (0 sets no limit)."),
		duration(&c.SnapshotMaxAge, "snapshot-max-age", "1h0m0s").lasting(time.Second, 7*24*time.Hour).
			help("How long another member may take to receive a snapshot. Until then the space of keys that are deleted meanwhile is not freed. A transfer that takes longer continues with a newer state, of which only the differences are sent."),
		number(&c.MaxSnapshotsSending, "max-snapshots-sending", "2").between(1, 64).
			help("How many members may receive a snapshot from this member at the same time."),
		word(&c.GRPCServer, "grpc-server", "fast").oneOf("fast", "grpc-go").
			help("The gRPC server for clients. fast is Holdfast's own, which needs a fraction of the CPU time. "+
				"grpc-go is the usual one in Go. It builds each response whole in memory, so --answer-budget-bytes "+
				"then limits every list. Reverse proxies that offer both HTTP/1.1 and HTTP/2 over TLS always get "+
				"fast."),
		boolean(&c.TurnClientsAway, "turn-clients-away", "true").
			help("While this member's disk stalls or its links to the others are cut, send etcd's Go client and Patroni to another member. With false their calls wait and time out, like those of other clients, and as in etcd."),
		boolean(&c.Dictionaries, "dictionaries", "true").
			help("Compress values with dictionaries of the text that three or more keys have in common. A dictionary keeps that text after the keys are deleted, until defrag --purge. With false, the member stores new values as they are, and defrag --purge removes its dictionaries."),
		size(&c.MinFreeBytes, "min-free-bytes", "256MiB").between(0, 1<<46).
			help("Free disk space below which puts are refused, so that the log and flushes still fit. "+
				"The space for deleting all keys, and for merging files, is kept free on top of it. "+
				"By default a disk below 2 GiB keeps an eighth free, and at least 16 MiB. "+
				"0 switches the check off: a member whose disk is then full stops, and starts again only when there "+
				"is free space."),
	)
}
