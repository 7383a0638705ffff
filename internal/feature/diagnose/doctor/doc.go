// Package doctor finds problems of a running cluster, or of the data directory of a stopped member,
// and describes them with advice in plain sentences.
//
// Invariants:
//
//	Y1  The doctor changes nothing. It only reads from the cluster. In a directory, it only takes
//	    the lock. It sends a user's name and password only over connections on which a client
//	    would send them.
//	Y2  Each condition is defined once in the table (conditions.go), with its id, severity,
//	    sentence and advice. docs/operations/findings.md is generated from the table. Advice that
//	    depends on the cluster, and follows docs/operations/troubleshooting.md, is in recovery.go.
//	Y3  A failed request is never evidence for a condition. What could not be examined is reported
//	    as a condition of its own.
//	Y4  The most severe findings come first. Findings of the same severity have the order of the
//	    table, and then that of the endpoints.
//	Y5  "holdfast status", "holdfast doctor" and the console all show a Summary, and one function
//	    derives it (summary.go, verdict.go). They differ only in the facts that they can collect.
//	Y6  The next command of a verdict changes nothing, or is a remedy whose precondition holds.
//
// The doctor works in two steps. First it collects facts from all members concurrently, including
// those that the given ones list (observe.go, connection.go, report.go, directory.go). Then it derives the findings
// from the facts and the Limits alone (check.go, checkmember.go).
//
// Use:
//
//	summary, err := doctor.Cluster(ctx, doctor.Options{Spec: spec})
//	findings, err := doctor.Directory(ctx, path, doctor.DirectoryOptions{})
package doctor
