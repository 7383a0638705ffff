// Package auditor writes the audit file from the changelog, records refused requests and logins,
// and deletes changelog records that no reader needs.
//
// Invariants:
//
//	D1  An entry's lines are in the audit file once, in order, whatever crash comes between: the file
//	    itself says how far it is (auditlog.U3).
//	D2  A record that the audit file still needs is deleted only when the changelog is larger than
//	    MaxChangelogBytes. The file then says which changes are missing.
//	D3  At most maxNotices notices and as many operations a second go into the log. The others are counted.
//	D4  No line holds a value, a password or a token.
//
// Use: New, then Run until the member stops.
package auditor
