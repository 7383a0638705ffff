// Package year takes one installed cluster through the manual's procedures, one after the other, as years of operation
// do. Its tests run the very blocks that the pages show, with a user of its own for the service.
//
// A walk is an installation and a series of steps. After each step these invariants hold:
//
//	Y1  The members and their roles are those that the procedure promises, and status has only declared findings.
//	Y2  The clients work. They have got new files or endpoints only where the procedure says so.
//	Y3  The cluster has the ledger's keys, the users, the passwords and the lease of the model. A restore sets it back.
//	Y4  A watcher has seen exactly the stored keys.
//	Y5  Revoked certificates, those of a dropped secret, and replaced passwords are refused.
//	Y6  The newest backup restores its state, and the service's user restores the present state from the archive.
//
// Each walk has its own namespaces, so several run side by side. The tests need root.
//
// Use:
//
//	go test -v ./test/year -timeout=0 -minutes=30 -record=DIRECTORY   # walks through the pairs that have not passed
//	go test -v ./test/year -timeout=0 -steps=archive,restart:down,upgrade+backup
//
// "restart:down" begins while a member is down, and "upgrade+backup" makes a backup in the middle of the upgrade.
package year
