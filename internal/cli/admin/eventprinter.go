package admin

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/terminal"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/timetext"
)

// EventPrinter prints events to the output of a command.
type EventPrinter struct {
	Command *cobra.Command
	JSON    bool
	Dates   bool // a terminal gets a heading for each day

	day string // the last heading
}

// eventJSON is a line of "events -w json".
type eventJSON struct {
	Time     time.Time `json:"time"`
	Kind     string    `json:"kind"`
	Member   string    `json:"member"`
	Peer     string    `json:"peer,omitempty"`
	Text     string    `json:"text"`
	Incident bool      `json:"incident"`
	Until    time.Time `json:"until,omitzero"`
	Lasts    bool      `json:"lasts,omitempty"`
	Topic    string    `json:"topic,omitempty"`
	Merged   bool      `json:"merged,omitempty"`
}

// Print prints a story. What it lacks goes to the standard error, or with JSON into lines of the kind "gap".
func (p *EventPrinter) Print(story *holdfastpb.EventsResponse) error {
	var lines, gaps []eventJSON
	for _, e := range story.Events {
		line := eventJSON{Time: time.UnixMilli(e.Time).UTC(), Kind: e.Kind, Member: e.Member, Peer: e.Peer,
			Text: e.Text, Incident: e.Incident, Lasts: e.Lasts, Topic: e.Topic, Merged: e.Merged}
		if e.Until != 0 {
			line.Until = time.UnixMilli(e.Until).UTC()
		}
		if p.JSON || !e.Merged {
			lines = append(lines, line)
		}
	}
	now := time.Now().UTC().Truncate(time.Millisecond)
	for _, gap := range story.Gaps {
		gaps = append(gaps, eventJSON{Time: now, Kind: "gap", Member: gap.Member, Text: record.DescribeGap(gap)})
	}
	if story.More {
		gaps = append(gaps, eventJSON{Time: now, Kind: "gap",
			Text: "Older events are left out: use --until or --limit."})
	}
	if p.JSON {
		encoder := json.NewEncoder(p.Command.OutOrStdout())
		for _, line := range append(lines, gaps...) {
			if err := encoder.Encode(line); err != nil {
				return err
			}
		}
		return nil
	}
	if _, err := io.WriteString(p.Command.OutOrStdout(), p.sentences(lines)); err != nil {
		return err
	}
	for _, gap := range gaps {
		fmt.Fprintln(p.Command.ErrOrStderr(), gap.Text)
	}
	return nil
}

// sentences returns a line for each event. A pipe gets the whole time in each line.
func (p *EventPrinter) sentences(events []eventJSON) string {
	var b strings.Builder
	out := p.Command.OutOrStdout()
	screen, atTerminal := terminal.ScreenOf(p.Command, out), terminal.IsTerminal(out)
	for _, e := range events {
		when, text := timetext.Format(e.Time), shell.Text(e.Text)
		if atTerminal {
			local := timetext.Local(e.Time)
			if day := local.Format("Monday, 2006-01-02 (MST)"); p.Dates && day != p.day {
				p.day = day
				fmt.Fprintln(&b, day)
			}
			if time.Since(e.Time) < 23*time.Hour { // --at takes a time of day for the last such time
				when = local.Format(time.TimeOnly)
			}
		}
		if e.Incident {
			text = screen.Paint(terminal.Yellow, text)
		}
		fmt.Fprintf(&b, "%s  %s\n", when, text)
	}
	return b.String()
}
