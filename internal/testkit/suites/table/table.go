// Package table reads test/suites.txt, whose first lines describe its format. The runner and the lint share it.
package table

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Path is the table's path from the root of the checkout.
const Path = "test/suites.txt"

// The tiers. Each is one command.
const (
	Check   = "check"
	CI      = "ci"
	Release = "release"
	Explore = "explore"
)

// Tiers has all tiers, from the most frequent one.
var Tiers = []string{Check, CI, Release, Explore}

// A Suite is a row of the table.
type Suite struct {
	Name      string
	Tiers     []string
	Minutes   float64
	Estimated bool     // nobody has measured Minutes
	Needs     []string // arguments for scripts/needs.sh
	Command   string   // lines for bash
}

// A Table has the suites in the order in which they run.
type Table []Suite

// row matches the first line of a suite. Its groups are the name, the tiers, the minutes and the needs.
var row = regexp.MustCompile(`^([a-z0-9-]+) *\|([a-z ]+)\| *(~?\d+(?:\.\d)?) *\|([a-z0-9. -]*)$`)

// Read reads the table of the checkout at root.
func Read(root string) (Table, error) {
	text, err := os.ReadFile(filepath.Join(root, Path))
	if err != nil {
		return nil, err
	}
	return Parse(string(text))
}

// Parse parses the text of a table.
func Parse(text string) (Table, error) {
	var t Table
	for i, line := range strings.Split(text, "\n") {
		command, isCommand := strings.CutPrefix(line, "\t")
		switch {
		case line == "" || line[0] == '#':
		case isCommand && len(t) > 0:
			t[len(t)-1].Command += command + "\n"
		default:
			s, err := parseRow(line)
			if _, taken := t.Find(s.Name); taken {
				err = fmt.Errorf("there is a suite %s already", s.Name)
			}
			if err != nil {
				return nil, fmt.Errorf("%s:%d: %w", Path, i+1, err)
			}
			t = append(t, s)
		}
	}
	for _, s := range t {
		if strings.TrimSpace(s.Command) == "" {
			return nil, fmt.Errorf("%s: the suite %s has no command", Path, s.Name)
		}
	}
	return t, nil
}

func parseRow(line string) (Suite, error) {
	columns := row.FindStringSubmatch(line)
	if columns == nil {
		return Suite{}, fmt.Errorf(`%q is neither "name | tiers | minutes | needs" nor a command after a tab`, line)
	}
	s := Suite{Name: columns[1], Tiers: strings.Fields(columns[2]), Needs: strings.Fields(columns[4])}
	minutes, estimated := strings.CutPrefix(columns[3], "~")
	s.Minutes, _ = strconv.ParseFloat(minutes, 64) // row has matched a number
	s.Estimated = estimated
	unknown := func(tier string) bool { return !slices.Contains(Tiers, tier) }
	if len(s.Tiers) == 0 || slices.ContainsFunc(s.Tiers, unknown) {
		return Suite{}, fmt.Errorf("the tiers of %s must be some of %v", s.Name, Tiers)
	}
	return s, nil
}

// Find returns the suite with a name.
func (t Table) Find(name string) (Suite, bool) {
	i := slices.IndexFunc(t, func(s Suite) bool { return s.Name == name })
	if i < 0 {
		return Suite{}, false
	}
	return t[i], true
}

// In reports whether the suite belongs to a tier. The release check has all of CI.
func (s Suite) In(tier string) bool {
	return slices.Contains(s.Tiers, tier) || tier == Release && s.In(CI)
}

// Tier returns the suites of a tier.
func (t Table) Tier(tier string) Table {
	return slices.DeleteFunc(slices.Clone(t), func(s Suite) bool { return !s.In(tier) })
}

// Minutes returns the sum of the suites' minutes.
func (t Table) Minutes() (sum float64) {
	for _, s := range t {
		sum += s.Minutes
	}
	return sum
}

// WithMinutes returns the text of a table with new minutes for some suites. The columns keep their width.
func WithMinutes(text string, minutes map[string]float64) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		columns := row.FindStringSubmatch(line)
		if columns == nil {
			continue
		}
		if measured, ok := minutes[columns[1]]; ok {
			cells := strings.Split(line, "|")
			cells[2] = fmt.Sprintf("%*.1f ", len(cells[2])-1, max(measured, 0.1))
			lines[i] = strings.Join(cells, "|")
		}
	}
	return strings.Join(lines, "\n")
}
