package access

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/feature/audit/auditlog"
	"holdfast/internal/holdfastpb"
)

func auditVerifyCommand(f *connect.Program) *cobra.Command {
	return &cobra.Command{
		Use:   "verify [file]",
		Short: "Find lines of an audit file that were altered, removed or inserted",
		Long: `Find lines of an audit file that were altered, removed or inserted. Each line has a hash that covers all lines before it. Once a
minute each member tells the cluster the hash of its last line, so that a file that was rewritten as a whole is found, too.

Without a file, those of the members at --endpoints are checked against what every one of them knows. With a file, it and the
rotated files beside it are checked, against the cluster only if --endpoints is given. Members without
--audit-log are left out; if no endpoint has it, the other members are checked.

It exits with 0 if every line is as it was written, and with 1 if one is not, if lines are missing, or if a file is empty.`,
		Example: `  audit verify --endpoints=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
  audit verify /var/log/holdfast/audit.log`,
		Args: cmdline.Args(cobra.MaximumNArgs(1), "audit verify needs one file or none, and got %d arguments"),
		RunE: f.Action(func(cmd *cobra.Command, args []string, c *connect.Connector) error {
			ctx, stop := c.CommandContext(cmd)
			defer stop()
			if len(args) == 1 {
				path, err := cmdline.NormalizePath(cmd, args[0])
				if err != nil {
					return err
				}
				var checker auditlog.Checker
				if connect.HasEndpoints(cmd) {
					if checker.Marks, err = marksOf(ctx, c, path); err != nil {
						return err
					}
				}
				if err := checker.CheckPath(path); err != nil {
					return cmdline.WithExitCode(cmdline.ExitFailed, err)
				}
				return printAuditCheck(cmd, path, &checker)
			}
			return verifyMembers(ctx, c, cmd)
		}),
	}
}

// auditMarks has the marks by member id and line number. A mark is the hash of an audit file up to a line. Members
// store marks in the cluster, so that a file that was rewritten as a whole is detected.
type auditMarks map[uint64]map[uint64]auditlog.Chain

// add records the hashes of audit files that a member has sent, by member and
// line number. It refuses a hash of an unknown length.
func (m auditMarks) add(r *holdfastpb.AuditResponse) error {
	for _, mark := range r.Marks {
		var chain auditlog.Chain
		if copy(chain[:], mark.Chain) != len(mark.Chain) || len(mark.Chain) != len(chain) {
			return cmdline.WithExitCode(cmdline.ExitFailed, fmt.Errorf("the cluster knows a hash of %d bytes; use a newer build of this command", len(mark.Chain)))
		}
		if m[mark.Member] == nil {
			m[mark.Member] = map[uint64]auditlog.Chain{}
		}
		m[mark.Member][mark.Line] = chain
	}
	return nil
}

// fetchMarks returns the hashes that the endpoints store, and the members to which the endpoints belong.
func fetchMarks(ctx context.Context, c *connect.Connector) (known auditMarks, members []uint64, err error) {
	known = auditMarks{}
	for _, endpoint := range c.Spec.Endpoints {
		first, err := auditLines(ctx, c, []string{endpoint}, &holdfastpb.AuditRequest{OnlyMarks: true}, nil)
		if err == nil {
			err = known.add(first)
		}
		if err != nil {
			return nil, nil, err
		}
		members = append(members, first.Member)
	}
	return known, members, nil
}

// marksOf returns, by line number, the hashes that the cluster stores for the
// audit file at path. The file itself says which member wrote it.
func marksOf(ctx context.Context, c *connect.Connector, path string) (map[uint64]auditlog.Chain, error) {
	known, members, err := fetchMarks(ctx, c)
	if err != nil {
		return nil, err
	}
	dataID, err := auditlog.DataID(path)
	if err != nil {
		return nil, cmdline.WithExitCode(cmdline.ExitFailed, fmt.Errorf("%s: %w", path, err))
	}
	var cluster, member uint64
	if _, err := fmt.Sscanf(dataID, "%x/%x/", &cluster, &member); err != nil {
		return nil, cmdline.WithExitCode(cmdline.ExitFailed, fmt.Errorf("%s is empty, or does not say which member has written it", path))
	}
	if known[member] == nil && !slices.Contains(members, member) { // a member reports its first hash within seconds
		return nil, cmdline.WithExitCode(cmdline.ExitFailed, fmt.Errorf("%s cannot be compared: the cluster knows no audit file of member %x", path, member))
	}
	return known[member], nil
}

// verifyMembers checks the audit files of the endpoints, or those of the other members if no endpoint has one.
func verifyMembers(ctx context.Context, c *connect.Connector, cmd *cobra.Command) error {
	_, err := verifyEndpoints(ctx, c, cmd)
	if !hasNoFile(err) {
		return err
	}
	endpoints, unreached, reachErr := reachMembers(ctx, c)
	if reachErr != nil || len(endpoints) == 0 {
		return errors.Join(err, reachErr)
	}
	all := *c
	all.Spec.Endpoints = endpoints
	known, err := verifyEndpoints(ctx, &all, cmd)
	for _, m := range unreached {
		if known[m.ID] != nil {
			err = errors.Join(err, notReached(m))
		}
	}
	return cmdline.WithExitCode(cmdline.ExitFailed, err)
}

// verifyEndpoints checks each endpoint's audit file: against the hash chain in its lines, and against the hashes that
// the cluster stores, which it returns. An endpoint without a file is an error only if none has one.
func verifyEndpoints(ctx context.Context, c *connect.Connector, cmd *cobra.Command) (auditMarks, error) {
	known, members, err := fetchMarks(ctx, c)
	if err != nil {
		return nil, err
	}
	var failures error
	var withoutFile []string
	for i, endpoint := range c.Spec.Endpoints {
		checker := auditlog.Checker{Marks: known[members[i]]}
		_, err := auditLines(ctx, c, []string{endpoint}, &holdfastpb.AuditRequest{}, func(text []byte) error {
			return checker.Add(bytes.TrimSuffix(text, []byte("\n")))
		})
		if hasNoFile(err) {
			if withoutFile = append(withoutFile, endpoint); len(withoutFile) == len(c.Spec.Endpoints) {
				return known, err
			}
			continue
		}
		if err == nil {
			err = checker.End()
		}
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s, after line %d: %w", endpoint, checker.Last.Line, err))
			continue
		}
		failures = errors.Join(failures, printAuditCheck(cmd, endpoint, &checker))
	}
	for _, endpoint := range withoutFile {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s: not checked, because it runs without --audit-log\n", endpoint)
	}
	return known, cmdline.WithExitCode(cmdline.ExitFailed, failures)
}

// printAuditCheck prints the result for an audit file that has passed the
// check. source is its path or endpoint.
func printAuditCheck(cmd *cobra.Command, source string, c *auditlog.Checker) error {
	result := output.Object{"source": source, "lines": c.Lines, "firstTime": c.First.Time, "lastTime": c.Last.Time,
		"compared": c.Marked > 0, "gaps": c.Gaps, "repeated": c.Repeated}
	if c.Lines == 0 {
		return output.Result(cmd, result, "%s: there are no lines yet\n", source)
	}
	compared := "not compared with the cluster"
	if c.Marked > 0 {
		compared = "as the cluster knows them"
	}
	text := fmt.Sprintf("%s: %d lines from %s to %s are as they were written, %s\n",
		source, c.Lines, c.First.Time, c.Last.Time, compared)
	if c.Gaps > 0 {
		text += fmt.Sprintf("%s: %d lines say that changes were not noted; --kind=%s shows them\n",
			source, c.Gaps, auditlog.MethodGap)
	}
	if c.Repeated > 0 {
		text += fmt.Sprintf("%s: %d lines repeat earlier ones, with the same index and part\n", source, c.Repeated)
	}
	return output.Result(cmd, result, "%s", text)
}
