// Package history returns past versions of keys, with their times and callers, from a store and an archive.
//
// Invariants:
//
//	Y1  Versions are ordered from new to old, and those of one revision by key. An answer can be continued at
//	    any place in this order.
//	Y2  What is missing is named: an answer says from which revision on it is complete.
//	Y3  The memory of an answer is bounded, whatever the size of the store.
//	Y4  An answer has only the past of its cluster. It continues in an earlier timeline of the archive only up to
//	    the revision that the two share.
//
// Use: a Reader, and its methods Versions and Keys with the requests of the service History. Who may ask is
// decided before.
package history
