// Package stored checks that this build opens what each release has stored. It needs no binary of a release.
//
// testdata has a fixture for each release, and a second one with encryption if the release has that. A fixture is the
// packed working directory of a cluster that the release has run:
//
//	m0, m1, m2    data directories of killed members, with tables and an unapplied log; m2 has missed the last writes
//	killed.txt    the ledger of the cluster at the kill: keys, their history, leases, users and roles
//	backups       a full backup and an incremental one
//	archive       since 0.2.0
//	snapshot.db   in etcd's format; not with encryption
//	saved.txt     the ledger of these three
//	audit.log     that of m0, since 0.2.0
//	master.key    with encryption; that cluster has only m0
//
// The peer URLs are unix sockets in that directory, so a copy runs anywhere under the URLs that it has stored.
//
// A fixture never changes. To add those of a new release, run scripts/freeze.sh.
package stored
