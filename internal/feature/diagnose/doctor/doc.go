// Package doctor finds problems of a running cluster, or of the data directory of a stopped member,
// and describes them with advice in plain sentences.
//
// Invariants:
//
//	Y1  The doctor changes nothing. It only reads from the cluster. In a directory, it only takes
//	    the lock. It sends a user's name and password only over connections on which a client
//	    would send them.
//	Y2  Each condition is defined once in the table (conditions.go), with its id, severity,
//	    sentence and advice, and the conditions that it hides. docs/operations/findings.md is
//	    generated from the table. Advice that depends on the cluster is in steps.go.
//	Y3  A failed request is never evidence for a condition. What could not be examined is reported
//	    as a condition of its own.
//	Y4  The most severe findings come first. Findings of the same severity have the order of the
//	    table, and then that of the endpoints.
//	Y5  "holdfast status", "holdfast doctor" and the console all show a Summary, and one function
//	    derives it (summary.go, verdict.go). They differ only in the facts that they can collect.
//	Y6  The next command of a verdict changes nothing, or is a remedy whose precondition holds.
//	Y7  One pure function relates URLs to members (member.go). Only the checks of connections
//	    (checkconnection.go) and the renderer read a client URL, so no URL decides which member a
//	    finding is about.
//	Y8  The checks read typed facts, in which a missing metric is unknown. One adapter makes them
//	    from metrics (readmetrics.go) and from prose (report.go).
//
// The doctor works in four steps. It probes the given endpoints concurrently, and then those that members advertise
// (observe.go, connection.go). It assembles the members from the answers. The checks (check.go) derive findings from
// the members and the Limits alone; a finding is a condition, a subject and arguments. One renderer puts the findings
// into words (render.go, advice.go).
//
// Use:
//
//	summary, err := doctor.Cluster(ctx, doctor.Options{Spec: spec})
//	findings, err := doctor.Directory(ctx, path, doctor.DirectoryOptions{})
package doctor
