package config

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"holdfast/internal/lib/shell"
)

// topics describes each section for the table of contents.
var topics = map[Section]string{
	Member:     "name, data directory, addresses to listen on, heartbeats, sizes of requests, quota",
	Clustering: "initial members, addresses to advertise, discovery, automatic compaction",
	Security:   "certificates, TLS versions, origins of web pages",
	Auth:       "tokens and passwords",
	Monitoring: "metrics, health checks, profiles",
	Logging:    "where log lines go, and which",
	Tracing:    "OpenTelemetry",
	Features:   "feature gates, consistency checks, pace of compactions, learners",
	Unsafe:     "for emergencies and tests",
	Holdfast:   "settings that etcd does not have: memory, limits, free disk space, background checks, snapshots between members",
}

// Document writes docs/configuration.md from the table. It returns the first error of w.
func Document(w io.Writer) error {
	var b strings.Builder
	b.WriteString(`<!--
This page is made from the table of settings in internal/config. Edit the table, then run:
go test ./internal/config -run TestDocumentIsCurrent -rewrite
-->

# Configuration

## The settings that most people need

[Install a cluster](operations/install.md) shows the usual values. You can also form a cluster
[with etcd's flags](operations/cluster.md#with-etcds-flags).

| setting | use | default |
|---|---|---|
`)
	for _, e := range essentials {
		s, _ := lookup(e.name)
		fmt.Fprintf(&b, "| [`--%s`](#--%[1]s) | %s | %s|\n", s.Name, e.use, defaultCell(s))
	}
	b.WriteString("\n## Contents\n\n- [How settings are read](#how-settings-are-read)\n")
	for _, section := range Sections() {
		fmt.Fprintf(&b, "- %s: %s\n", linkTo(string(section)), topics[section])
	}
	for _, title := range []string{titleGates, titleKeys, titleNoEffect, titleRefused} {
		fmt.Fprintf(&b, "- %s\n", linkTo(title))
	}
	b.WriteString(`
## How settings are read

A setting takes its value from the first of these places that has one:

1. the flag: ` + "`--name value`, `--name=value`" + `, or the same with one dash. A bool alone means true. If
   a flag is given twice, the last one counts.
2. the environment variable ` + "`HOLDFAST_…`" + `, in upper case and with underscores: ` + "`HOLDFAST_DATA_DIR`" + `
   for ` + "`--data-dir`" + `
3. the environment variable ` + "`ETCD_…`" + `, for settings that etcd has: ` + "`ETCD_DATA_DIR`" + `
4. the default. If the program is called etcd, every default is etcd's, except those of ` + "`--cors`" + ` and
   ` + "`--host-whitelist`" + `. Where the defaults differ,
   this page shows both.

Unknown flags are refused. Unknown environment variables that begin with ` + "`HOLDFAST_` or `ETCD_`" + `
cause a warning, unless Kubernetes made them for a service of that name. An empty variable counts as
absent. If an unknown variable resembles the name of the secret or a key, and that
setting is missing, the member does not bootstrap a new cluster.

A line break at the end of a value is ignored with a warning, because files that were saved on
Windows leave a carriage return there. Other control characters are refused.

Durations may have days and weeks, as in ` + "`90d` or `1w12h`" + `. Sizes may have a decimal unit, as in
` + "`8GB` or `8G`, or a binary one, as in `8GiB` or `8Gi`" + `. The flags of commands accept the same. A TTL
is a number of seconds, as in etcd, or a duration.

### The configuration file

With ` + "`--config-file` (or `HOLDFAST_CONFIG_FILE`, `ETCD_CONFIG_FILE`" + `) all settings come from a YAML
file. Other flags and the environment are then ignored with a warning. If they give the secret, an
encryption key or a recovery key and the file does not, the member does not bootstrap a new cluster.
The keys are the names of the flags:

    name: alpha
    data-dir: /var/lib/holdfast
    listen-client-urls: http://0.0.0.0:2379
    advertise-client-urls: http://alpha.example:2379
    warning-apply-duration: 100ms

- Unknown keys are refused. An error message names the line.
- A key without a value, or with ` + "`null` or `~`" + `, counts as absent.
- Lists are YAML lists, or comma-separated strings.
- A string means what you typed, with or without quotes: ` + "`name: 010` is 010, not 8, and `name: no`" + ` is
  no.
- Numbers and bools are read as in YAML: ` + "`1_000` is 1000, and `no`" + ` is false.
- A duration is written ` + "`5s`" + `. A bare number is in nanoseconds, as in etcd.
- The file is UTF-8, or UTF-16 with a byte-order mark. It may have any line endings, and at most 4 MiB.
`)
	for _, section := range Sections() {
		fmt.Fprintf(&b, "\n## %s\n", section)
		for _, s := range working(section) {
			s.document(&b)
		}
	}
	documentGates(&b)
	fmt.Fprintf(&b, "\n## %s\n\n"+
		"As in etcd's file, some settings can also be written as shorter keys within a section:\n\n| key | setting |\n|---|---|\n", titleKeys)
	for _, section := range sections {
		for _, key := range slices.Sorted(maps.Keys(section.keys)) {
			if name := section.keys[key]; name != "" {
				fmt.Fprintf(&b, "| `%s.%s` | `%s` |\n", section.name, key, name)
			}
		}
	}
	fmt.Fprintf(&b, "\n## %s\n\nHoldfast accepts these settings, so that command lines made for etcd work. They change nothing.\n\n"+
		"| setting | why it has no effect |\n|---|---|\n", titleNoEffect)
	for _, s := range Flags() {
		if s.NoEffect != "" {
			fmt.Fprintf(&b, "| `--%s` | %s |\n", s.Name, s.NoEffect)
		}
	}
	fmt.Fprintf(&b, "\n## %s\n\netcd 3.7 refuses them too. The error message gives the reason:\n\n", titleRefused)
	for _, name := range slices.Sorted(maps.Keys(removedSettings)) {
		fmt.Fprintf(&b, "- `--%s`: %s.\n", name, removedSettings[name])
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// The headings after those of the sections.
const (
	titleGates    = "Feature gates"
	titleKeys     = "Other keys of the configuration file"
	titleNoEffect = "Settings without effect"
	titleRefused  = "Settings that are refused"
)

// working returns the settings of a section that have an effect.
func working(section Section) []Setting {
	return slices.DeleteFunc(Flags(), func(s Setting) bool {
		return s.Section != section || s.NoEffect != ""
	})
}

// linkTo returns a link to a heading of the page.
func linkTo(title string) string {
	return fmt.Sprintf("[%s](#%s)", title, strings.ReplaceAll(strings.ToLower(title), " ", "-"))
}

func defaultCell(s Setting) string {
	if s.Default == "" {
		return ""
	}
	return "`" + s.Default + "` "
}

func (s Setting) document(b *strings.Builder) {
	fmt.Fprintf(b, "\n### `--%s`\n\n%s\n", s.Name, shell.Wrap("", strings.Fields(s.Description()), 100))
	facts := []string{s.Kind.String()}
	switch {
	case len(s.OneOf) > 1:
		facts[0] += " (" + english.WordSeries(s.OneOf, "or") + ")"
	case s.Min != 0 || s.Max != 0:
		facts[0] += fmt.Sprintf(" from %s to %s", s.formatNumber(s.Min), s.formatNumber(s.Max))
	}
	if s.Default != "" {
		facts = append(facts, "default `"+s.Default+"`")
	}
	if s.EtcdDefault != "" {
		facts = append(facts, "under the name etcd `"+s.EtcdDefault+"`")
	}
	if s.Own {
		facts = append(facts, "not in etcd")
	}
	fmt.Fprintf(b, "Kind: %s\n", strings.Join(facts, "; "))
}

// documentGates writes the section about gates for docs/configuration.md.
func documentGates(b *strings.Builder) {
	fmt.Fprintf(b, "\n## %s\n\n"+
		"`--feature-gates` takes etcd's gates as `Name=true` or `Name=false`, with commas between them.\n"+
		"`AllAlpha` and `AllBeta` set all gates of a stage that are not named themselves.\n\n"+
		"| gate | stage | default | effect |\n|---|---|---|---|\n", titleGates)
	for _, g := range gates {
		fmt.Fprintf(b, "| `%s` | %s | %v | %s |\n", g.Name, g.Stage, g.Default, g.Does)
	}
}
