package admin

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/timetext"
)

// statusCommand returns the command "status", whose exit code tells the health of the cluster.
func statusCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "status",
		Short: "Show whether the cluster is healthy, and what to do if it is not",
		Long: "Shows on one screen the health of the cluster, its members, alarms, backups and certificates, and the next step.\n" +
			"One member is enough, even without a quorum. With passwords, that needs a user with the role root. It changes nothing.\n" +
			"If you name no cluster and this machine's member is down, it asks the peers in that member's settings.\n\n" +
			"Exits with 0 if the cluster is healthy, 1 if there are warnings, 2 if it is degraded or unavailable, and 3 if no member\n" +
			"has reported its state. The role root also sees the latest incidents of 24 hours,\n" +
			"which do not affect the exit code.\n\n" +
			"With --wait, it exits with 0 as soon as one member may be stopped: all members serve, have caught up, and none is\n" +
			"still joining. Other findings do not count. If that time passes first, it gives the reason, and exits with 2 or 3.\n" +
			"A machine in the peer list counts as joining while its peer port answers. One that stays " +
			"silent for 30 seconds is\n" +
			"left out, with a warning. Wrong TLS settings of the client end the wait early.\n" +
			"A cluster with too few voters to spare one also gets 0 when all serve, and is told that it will pause.",
	}
	wait := c.Flags().Duration("wait", 0, "wait at most this long until one member may be stopped; 0s checks once")
	f := connect.NewProgram(c)
	f.AsksPeers = true
	c.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		printed := cmdline.BadFlag(cmd, err)
		if _, ok := errors.AsType[*pflag.InvalidValueError](err); ok { // exit code 1 would mean warnings
			return cmdline.WithExitCode(cmdline.ExitBadArguments, printed)
		}
		return printed
	})
	c.Args = cmdline.Args(cobra.NoArgs, "status takes no arguments: specify the cluster with --endpoints")
	c.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		to, err := f.Connector(cmd)
		if err != nil {
			return cmdline.BadArguments("%w", err) // exit code 1 would mean warnings
		}
		form := f.Globals.WriteOut
		if form != "simple" && form != "json" && form != "table" {
			return cmdline.BadArguments("--write-out is %q, but status supports simple, json and table", form)
		}
		if *wait < 0 {
			return cmdline.BadArguments("--wait is %v, but must not be negative", *wait)
		}
		var last *doctor.Summary
		look := func() (_ *doctor.Summary, err error) {
			if last != nil && last.Verdict.Health == doctor.Unknown {
				to.Spec, _ = to.WithLateSecret()
			}
			last, err = doctor.Cluster(cmd.Context(), doctor.Options{Spec: to.Spec, Timeout: to.Timeout,
				ConnectionFlags: to.Flags, DefaultEndpoint: to.DefaultEndpoint, PeerList: to.PeerList,
				Installed: connect.Installed(), Quick: true})
			return last, err
		}
		if cmd.Flags().Changed("wait") {
			s, err := awaitStop(cmd, *wait, &joiners{listens: listens}, look)
			if err != nil {
				return cmdline.BadArguments("%w", err)
			}
			return endWait(cmd, s, *wait, form == "json")
		}
		s, err := look()
		if err != nil {
			return cmdline.BadArguments("%w", err)
		}
		err = printStatus(cmd, s, form == "json")
		if code := s.Verdict.Health.ExitCode(); err == nil && code != 0 {
			return cmdline.Exit(code, errors.New(s.Verdict.Sentence))
		}
		return err
	})
	return c
}

// printStatus prints a summary as the screen of "status", or as JSON.
func printStatus(cmd *cobra.Command, s *doctor.Summary, asJSON bool) error {
	if asJSON {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(s)
	}
	_, err := io.WriteString(cmd.OutOrStdout(), statusScreen(cmd, s))
	return err
}

// verdictLines returns the head of "status": the health as a coloured word, the
// reason for it, and which member has reported that and when.
func verdictLines(cmd *cobra.Command, v doctor.Verdict) string {
	out, colour := cmd.OutOrStdout(), terminal.Red
	switch v.Health {
	case doctor.Healthy:
		colour = terminal.Green
	case doctor.Warnings:
		colour = terminal.Yellow
	}
	word, screen := strings.ToUpper(string(v.Health)), terminal.ScreenOf(cmd, out)
	text := screen.Paint(colour, word) + strings.TrimPrefix(wrap(word+": ", v.Sentence, screen), word)
	if v.Source != "" {
		text += wrap("", v.Source, screen)
	}
	return text
}

// maxOtherFindings is how many kinds of findings the screen lists.
const maxOtherFindings = 4

// statusScreen returns the text of "status".
func statusScreen(cmd *cobra.Command, s *doctor.Summary) string {
	if s.Verdict.Health == doctor.Warnings { // the first line names a cause; the console lists warnings with their advice instead
		named := *s
		named.Verdict.Sentence = strings.TrimSpace(s.Findings[0].Sentence + " " + s.Verdict.Sentence)
		s = &named
	}
	room := shownIncidents + 1
	for room > 0 && strings.Count(statusBody(s, room, terminal.Screen{}), "\n") > maxBodyLines {
		room--
	}
	return verdictLines(cmd, s.Verdict) + statusBody(s, room, terminal.ScreenOf(cmd, cmd.OutOrStdout()))
}

// maxBodyLines is how many lines fit below the two of the verdict, before wrapping. Only incidents give way to that
// limit, because "events" has them too.
const maxBodyLines = 26

// statusBody returns what follows the verdict, with at most incidentRoom lines of incidents.
func statusBody(s *doctor.Summary, incidentRoom int, screen terminal.Screen) string {
	var b strings.Builder
	v := s.Verdict
	if len(s.Members) > 0 {
		b.WriteString("\n")
		writeMembers(&b, s)
	}
	if len(s.Facts) > 0 {
		b.WriteString("\n")
	}
	for _, f := range s.Facts {
		b.WriteString(wrap(fmt.Sprintf("%-14s", f.Name+":"), f.Text, screen))
	}
	if others := otherFindings(s); len(others) > 0 {
		b.WriteString("\n")
		for _, line := range others {
			b.WriteString(wrap("- ", line, screen))
		}
	}
	b.WriteString(incidentLines(s.Incidents, incidentRoom, screen))
	if v.Health.ExitCode() > 1 { // worse than warnings
		b.WriteString("\nWhat to do:\n")
		for i, step := range v.Steps {
			b.WriteString(wrap(fmt.Sprintf("%d. ", i+1), step.Text, screen))
		}
	}
	if v.Next != "" {
		fmt.Fprintf(&b, "\nNext: %s\n", v.Next)
	}
	return b.String()
}

// shownIncidents is how many incidents the screen lists.
const shownIncidents = 5

// incidentLines returns the newest incidents under a heading, and the kinds of the others. room limits the lines
// below the heading. It returns "" if there are none.
func incidentLines(incidents []doctor.Incident, room int, screen terminal.Screen) string {
	incidents = slices.DeleteFunc(slices.Clone(incidents), func(i doctor.Incident) bool { return i.Merged })
	if len(incidents) == 0 || room == 0 {
		return ""
	}
	text := "\nLatest incidents of each kind (\"holdfast events\" shows all):\n"
	var earlier []string
	if len(incidents) > room {
		room-- // for the line with the earlier ones
	}
	isErrors := func(i doctor.Incident) bool { return event.Kind(i.Kind) == event.Errors }
	for len(incidents) > min(room, shownIncidents) {
		// Any stranger can cause errors, so all but one of them go before the oldest incident does.
		drop := slices.IndexFunc(incidents, isErrors)
		if drop < 0 || !slices.ContainsFunc(incidents[drop+1:], isErrors) {
			drop = 0
		}
		if kind := shell.Text(incidents[drop].Kind); !slices.Contains(earlier, kind) {
			earlier = append(earlier, kind)
		}
		incidents = slices.Delete(incidents, drop, drop+1)
	}
	if len(earlier) > 0 {
		text += wrap("earlier   ", strings.Join(earlier, ", "), screen)
	}
	for _, i := range incidents {
		text += wrap(timetext.Local(time.Unix(i.Time, 0)).Format(time.TimeOnly)+"  ", i.Text, screen)
	}
	return text
}

// writeMembers writes a table of the members. Without a quorum the raft index
// comes with its term, because the operator needs both to find the survivor
// with the most recent log.
func writeMembers(out io.Writer, s *doctor.Summary) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "MEMBER\tROLE\tLAG\tRAFT INDEX\tSTORE\tDISK FREE\tVERSION")
	for _, m := range s.Members {
		name := shell.Text(cmp.Or(m.Name, m.ID))
		if m.Role == "" { // the member has not reported its state
			state := "no answer"
			switch {
			case m.Older:
				state = "up, no report"
			case m.Name == "":
				state = "not started"
			case m.SilentSeconds > 0:
				state += " for " + time.Duration(max(m.SilentSeconds, 1)*float64(time.Second)).Round(time.Second).String()
			}
			fmt.Fprintf(w, "%s\t%s\t-\t-\t-\t-\t-\n", name, withRole(m, state))
			continue
		}
		lag, store, disk := "-", "-", "-"
		if m.Revision != "" {
			lag, store = fmt.Sprint(m.Behind), shell.Size(m.Bytes)
		}
		if m.Observer {
			lag += fmt.Sprintf(" (%v)", time.Duration(m.LagSeconds*float64(time.Second)).Round(100*time.Millisecond))
		}
		switch s.Verdict.Finding {
		case "foreign-peer", "cluster-mismatch", "old-site-runs", "two-recoveries":
			lag = "-" // the indexes of two clusters cannot be compared
		}
		if m.DiskBytes > 0 {
			disk = fmt.Sprintf("%s (%.0f%%)", shell.Size(int64(m.FreeBytes)), 100*m.FreeBytes/m.DiskBytes)
		}
		if m.Role = cmp.Or(m.Stalled, m.Role); m.Quarantined {
			m.Role = "quarantined"
		}
		switch {
		case s.Verdict.Health != doctor.Unavailable:
		case m.Term != "":
			m.Index += " (term " + m.Term + ")"
		default:
			m.Index += " (committed)"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", name, withRole(m, m.Role), lag, m.Index, store, disk,
			shell.Text(cmp.Or(m.Version, "-")))
	}
	_ = w.Flush() // the caller writes to memory
}

// withRole returns the state of a member for the table. That of an observer says so, because its faults matter less.
func withRole(m doctor.Member, state string) string {
	if m.Observer && state != "observer" {
		return "observer, " + state
	}
	return state
}

// partOfOutage lists the warnings that may be the cause of an outage, or a part of it.
var partOfOutage = []string{"growing-prefix", "expiry-postponed", "arbiter-unreachable", "arbiter-missing",
	"arbiter-differs"}

// canWait reports whether a finding is left out during an outage.
func canWait(f doctor.Finding) bool {
	return f.Severity == doctor.Warning && !slices.Contains(partOfOutage, f.ID)
}

// otherFindings returns the findings that neither the first line of "status" nor its table of members shows,
// one for each ID and at most maxOtherFindings. A last line counts the rest. If the cluster is degraded or
// unavailable, warnings are only counted.
func otherFindings(s *doctor.Summary) (lines []string) {
	broken, hidden := s.Verdict.Health.ExitCode() > 1 && len(s.Facts) > 0, 0
	var listed []string
	for _, f := range s.Findings {
		inTable := len(s.Facts) > 0 && (f.ID == "member-silent" || f.ID == "no-leader")
		switch {
		case inTable || strings.Contains(s.Verdict.Sentence, f.Sentence):
		case slices.Contains(listed, f.ID) || len(listed) == maxOtherFindings:
			hidden++
		case broken && canWait(f):
			hidden++
		default:
			listed, lines = append(listed, f.ID), append(lines, f.Sentence)
		}
	}
	if hidden > 0 {
		lines = append(lines, fmt.Sprintf("Further findings: %d. \"holdfast doctor\" lists them.", hidden))
	}
	return lines
}

// unbroken matches a word, or a quoted command, which must stay on one line to be copied.
var unbroken = lazy.Regexp(`"holdfast [^"]*"\S*|\S+`)

// wrap returns text in lines of the screen's width, after a prefix. A pipe gets one line.
func wrap(prefix, text string, screen terminal.Screen) string {
	if screen.Width <= 0 {
		return prefix + text + "\n"
	}
	return shell.Wrap(prefix, unbroken().FindAllString(text, -1), screen.Width)
}
