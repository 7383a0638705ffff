// Package etcdcopy keeps an etcd data file equal to a running cluster, so that an etcd can be restored from it
// at any time. It is a client of the cluster.
//
// Invariants:
//
//	A1  The file always has the state of the cluster at one revision, whole, and is never behind what it was.
//	A2  A new copy replaces the file only when it is whole and durable.
//	A3  The file goes on only from a state that the cluster once had: its hash is compared with that of the
//	    cluster after each start, and once a day.
//	A4  Nothing of another history gets into the file or replaces it. The file is set aside first, and it
//	    stays in place once the cluster was found at a lower revision.
//
// The file begins as a snapshot of the cluster. A watch adds the revisions after it. Leases, users and the
// compacted revision are polled. If the cluster cannot deliver the next revision, for example because it was
// compacted while no Copier ran, another snapshot is taken.
//
// # Use
//
//	c, err := etcdcopy.Open(etcdcopy.Config{Source: source, File: "/srv/etcd-ready.db"})
//	err = c.Run(ctx)
package etcdcopy
