// Package month has one test, which runs a cluster for days in virtual time. It finds what grows with a cluster's age,
// and what first happens after hours.
//
// The cluster has a secret, passwords, encryption, an audit file, an archive and hourly backups, with the manual's
// periods. Its files are on the real disk, and the real commands work on it. Every day has the same load.
//
//	A1  No request or command fails, no lease or event is lost, and status finds no problem.
//	A2  Files, heap, goroutines, metric series and the reads of each command are on the last days as on the first.
//	    What is kept for a number of days grows evenly until then, and not afterwards.
//	A3  Compactions, scrubs and the archive's trial restores never stop.
//	A4  The archive and the backups restore what the ledger has.
//	A5  A compaction frees space while the daily scrub runs.
//
// CI runs two days, and "make month" a month.
package month
