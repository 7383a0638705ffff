package connect

import (
	"context"
	"io"
	"math"

	"holdfast/internal/holdfastpb"
)

// HistoryReader reads from a cluster or from its archive, the files to which it writes all changes. Versions lists
// changes, newest first. Keys returns the keys at a revision or time. Both call visit for each response.
type HistoryReader interface {
	Versions(ctx context.Context, r *holdfastpb.VersionsRequest, visit func(*holdfastpb.VersionsResponse) error) error
	Keys(ctx context.Context, r *holdfastpb.KeysRequest, visit func(*holdfastpb.KeysResponse) error) error
	// Folder returns the location of the archive's timeline that has a revision of the history that was read
	// last, or "" for a cluster.
	Folder(revision int64) string
}

// OpenArchive opens the archive in a directory or object store. This package does not read archives itself.
type OpenArchive func(ctx context.Context, place string, keys Keys, asker TargetCluster) (HistoryReader, error)

// TargetCluster is the cluster for which an archive is read. Cluster is 0 if there is none.
type TargetCluster struct {
	Cluster  uint64
	Line     string    // the cluster's directory in its own archive, if it has one
	Warnings io.Writer // for warnings: the archive is another cluster's, or a state is in doubt
}

// LastState is the time that selects the newest state of an archive.
const LastState = math.MaxInt64
