// Package plans has what "load" and "auth load" share: --dry-run shows changes and names their plan, and --if-plan makes
// exactly those changes, or exits with 75.
//
// Use: add the Flags to a command, check them, and call Run.
package plans

import (
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/shell"
)

// None is the name of a plan without changes.
const None = "none"

// validName matches the names of plans.
var validName = lazy.Regexp(`^([0-9a-f]{16}|` + None + `)$`)

// Name returns the name of a plan with changes. h has got all that a reviewer approves.
func Name(h hash.Hash) string { return hex.EncodeToString(h.Sum(nil)[:8]) }

// Flags are the flags of a command with plans.
type Flags struct {
	DryRun bool
	IfPlan string
}

// AddTo defines the flags, and --yes.
func (f *Flags) AddTo(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&f.DryRun, "dry-run", false, "show the differences, and change nothing")
	flags.StringVar(&f.IfPlan, "if-plan", "",
		"change nothing unless the changes have the `name` that --dry-run has shown")
	cmdline.AddYesFlag(cmd)
}

// Check refuses a name that no plan has, such as an empty variable of a pipeline.
func (f *Flags) Check(cmd *cobra.Command) error {
	if cmd.Flags().Changed("if-plan") && !validName().MatchString(f.IfPlan) {
		return cmdline.BadArguments("--if-plan is %q, but must be none or the 16 digits that --dry-run prints", f.IfPlan)
	}
	return nil
}

// Plan is the changes that a command has found.
type Plan struct {
	Name        func() string // called only if needed, because a large plan takes long to name
	NeedsReview string        // why it is written only with --if-plan; "" if there is no reason
	Deletes     string        // what it deletes, such as "3 keys"; "" for nothing
	Preview     func() error
	Write       func() error // also prints the result; the error may be ErrOutdated
}

// ErrOutdated says that nothing was written, because somebody else has changed what the plan was made from.
var ErrOutdated = errors.New("the plan is outdated")

// maxAttempts is how often a command plans, if each plan is outdated.
const maxAttempts = 5

// Run makes a plan, and shows or writes it. It begins again if the plan is outdated. othersDid says what outdates one.
func (f *Flags) Run(cmd *cobra.Command, program *connect.Program, othersDid string, plan func() (Plan, error)) error {
	confirmed := "" // the name of the plan whose deletions the user has confirmed
	for range maxAttempts {
		p, err := plan()
		if err != nil {
			return err
		}
		if refusal := f.refusal(p); refusal != nil || f.DryRun {
			if err := p.Preview(); err != nil {
				return err
			}
			return cmdline.WithExitCode(cmdline.ExitNotNow, refusal)
		}
		if p.Deletes != "" {
			if name := p.Name(); name != confirmed {
				if err := f.confirm(cmd, program, p); err != nil {
					return err
				}
				confirmed = name
			}
		}
		if err := p.Write(); !errors.Is(err, ErrOutdated) {
			return err
		}
	}
	return cmdline.WithExitCode(cmdline.ExitNotNow,
		fmt.Errorf("nothing was changed, because others %s during each of %d attempts", othersDid, maxAttempts))
}

// refusal refuses a plan that the user has not approved.
func (f *Flags) refusal(p Plan) error {
	if f.IfPlan == "" {
		if p.NeedsReview != "" && !f.DryRun {
			return fmt.Errorf("nothing was changed, because %s", p.NeedsReview)
		}
		return nil
	}
	name := p.Name()
	isDone := name == None && !f.DryRun // so a line whose answer was lost can be repeated
	if name != f.IfPlan && !isDone {
		return fmt.Errorf("nothing was changed, because the plan is %s, and not %s", name, f.IfPlan)
	}
	return nil
}

// confirm asks a user at a terminal before deletions, unless --if-plan has approved them.
func (f *Flags) confirm(cmd *cobra.Command, program *connect.Program, p Plan) error {
	if err := program.AnnounceContext(cmd); err != nil || f.IfPlan != "" {
		return err
	}
	return cmdline.Confirm(cmd, fmt.Sprintf("This deletes %s. Continue?", p.Deletes))
}

// Offer adds the line that makes the changes of a preview to its result, and returns the advice that names it.
func Offer(result output.Object, line string) string {
	result["next"] = line
	return fmt.Sprintf("To make exactly these changes:\n%s\n", line)
}

// Words returns the words of a command: first, the arguments, and the flags last. Arguments that look like flags come
// at the end, after "--".
func Words(first, args []string, last ...string) []string {
	if slices.ContainsFunc(args, func(arg string) bool { return arg != "-" && strings.HasPrefix(arg, "-") }) {
		return slices.Concat(first, last, []string{"--"}, args)
	}
	return slices.Concat(first, args, last)
}

// Line returns the words of a command as a line that reaches the cluster of c.
func Line(c *connect.Connector, words []string) string {
	if dash := slices.Index(words, "--"); dash >= 0 {
		return shell.ToCluster(c.Flags, words[:dash]...) + " " + shell.Command(words[dash:]...)
	}
	return shell.ToCluster(c.Flags, words...)
}
