// Package maintenance does the background work on one store, beside the applier.
//
// Each job has a goroutine. The sweeper deletes the versions that compactions have made invisible. The reclaimer frees
// their disk space, and the space meter sets the pace of both. The indexer fills the index of keys. A store that does
// not know the sizes of its keys has them counted once. A purge runs on the goroutine of its caller.
//
// Invariants:
//
//	J1  Only one sweep or purge at a time deletes or rewrites versions.
//	J2  A lack of disk space makes a job wait. Any other failure of a job stops the member.
//	J3  The jobs belong to one store, and end with its context. A store that replaces it gets new jobs.
//
// Use: NewJobs and Run for each store, and Applied after each batch.
package maintenance
