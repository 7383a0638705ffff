// Package auditlog writes and checks the audit file of a member: lines of JSON, each with a hash (chain) that
// covers every line before it.
//
// Invariants:
//
//	U1  The chain of a line is the SHA-256 of the chain of the line before, as 32 bytes, and the line
//	    without its chain. So a line that is altered, removed or inserted shows, unless every later
//	    line is rewritten too.
//	U2  Lines are numbered without gaps, over all files of a member. A file begins with a line of the
//	    method AuditFile, which has the chain before it. So each file can be checked alone.
//	U3  A line names its entry of the log, and its part of that entry. So a writer that
//	    starts again continues after the last line, and repeats none.
//	U4  A writer never continues files that lack the last line it knows: the one it wrote last, or after
//	    a restart the one that the cluster knows. It begins a new file after that line, so the break stays visible.
//	U5  Lines are written only to the file that has the path. If that changes during a write, they are written again.
//	U6  A reader leaves out a file only if a later file records that none of its times is wanted.
//
// The cluster keeps the chain of each member's file as of the last minute (changelog.Readers). A file whose
// later lines were rewritten does not have that value.
//
// A rotated file gets the time in its name, as --log-outputs does, and a new one begins.
//
// Use: Open, Append for each line, Sync. Follow reads files, and a Checker checks them.
package auditlog
