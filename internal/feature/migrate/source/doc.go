// Package source is a client for a cluster that is copied and followed: an etcd from 3.4 on, or Holdfast. It
// connects and logs in, takes snapshots, reads leases, raises fences, and streams whole revisions without gaps.
// The invariants W1 to W7 are listed in package follow.
//
// # The deletes of a compacted revision
//
// Up to 3.4.33 and 3.5.15, an etcd serves a watch that starts exactly at its compacted revision, and
// leaves out the deletes of that revision. No gap in the revisions shows it, and a watch that was slow
// is continued in the same way. So each batch from such a member is checked: if the revision before it
// can still be read, nothing was left out. Otherwise the number of keys that the source has at a later
// revision is compared with that of the store. See DeleteChecker.
//
// # Use
//
// New, then Source.Connect for one of its members, or NewLink for whichever answers. A copy of the source is a Sink.
// A Stream brings it whole revisions, which a DeleteChecker checks and a Spool keeps until they are applied. A Poller
// brings it leases and compactions.
package source
