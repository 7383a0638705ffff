// Package kube uses a server like kube-apiserver, with the same client library, and checks the
// properties that Kubernetes relies on.
//
// An Apiserver opens a client for each resource. Its writers create, update and delete objects with
// optimistic concurrency (OptimisticPut and OptimisticDelete of clientv3/kubernetes), based on the
// possibly outdated content of a watch cache. Each cache lists its resource, and then watches it
// since the next revision, with prev_kv and "hasleader". A consistent read requests the revision of
// the store, and waits until the cache has reached it. Meanwhile, it sends a progress request to
// the watch stream, at most every 100 ms. Two compactors compete for compact_rev_key and watch it. Temporary
// objects have leases, which several objects share and nobody keeps alive.
//
// That is Kubernetes 1.37. An Apiserver of 1.38 differs in three ways. Its watches have no prev_kv.
// It gets a single object by a consistent read of the cache, as it does before each deletion. Its
// transactions do not ask for the row if they are refused: it waits until the cache has the revision
// of the refusal, and takes the row from there.
//
// Checked properties:
//
//	K1  A cache receives every change of its resource exactly once and in the order of revisions.
//	    No revision is split between responses. Each event fits the cache's row, including
//	    prev_kv, and is later than everything that has been reported as delivered.
//	K2  A progress notification never precedes an earlier event, and reaches every revision that
//	    the store has returned.
//	K3  A cache at revision R equals a list at R, whether streamed, in pages or complete.
//	K4  An acknowledged write exists at the returned revision, and a refused one does not. The row
//	    in a refusal is sufficient for another attempt.
//	K5  The objects of a lease are deleted in one revision, not before their TTL and not much
//	    later. An object that was put again with another lease stays.
//	K6  Requests for compacted revisions get the error that apiservers expect. A cache then lists
//	    its objects again.
//	K7  The revision of a consistent read includes every write that was acknowledged before it.
//
// They also hold after kill -9. The tests run for KUBE_SECONDS (by default 6) with the Holdfast
// binary, or with etcd if KUBE_PEER=etcd.
package kube
