package server

// Version is Holdfast's own version. Between releases it is the next patch version with "-dev", which sorts after the
// last release and before any next one. scripts/release.sh then adds the time and hash of the commit with the linker.
var Version = "0.10.0"

// The versions that etcd clients see. They are plain numbers without a suffix, since the parsers of
// some clients fail on anything else. Clients use them to decide which features the server has.
const (
	// EtcdVersion is the version of etcd whose API is served: Status.version and "etcdserver" of /version.
	// It does not follow etcd's patch releases, because "status" exits with 1 while members report different ones. That
	// would stop a script that waits for it during a rolling upgrade.
	EtcdVersion = "3.7.3"
	// ClusterVersion is the version that all members agree on: "etcdcluster" of /version.
	ClusterVersion = "3.7.0"
	// StorageVersion is Status.storageVersion and "storage" of /version.
	StorageVersion = "3.7.0"
)
