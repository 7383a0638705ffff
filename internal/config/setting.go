package config

import (
	"slices"
	"strings"
	"sync"

	"holdfast/internal/lib/invariant"
)

// Setting is a row of the table.
type Setting struct {
	// Name is the name of the flag without dashes, and the YAML key. It is etcd's name if etcd has the setting.
	Name string
	// Section is the heading for the setting in the help.
	Section Section
	// Kind is the form of a value.
	Kind Kind
	// Default is the default value under the name holdfast, in the form of a flag.
	Default string
	// EtcdDefault is the default value under the name etcd if it differs from Default.
	EtcdDefault string
	// Help says what the setting does, in one or a few sentences.
	Help string
	// NoEffect is empty if the setting has an effect. Otherwise the setting is only accepted so that command lines for
	// etcd work, and NoEffect is the reason: a clause that continues after "because".
	NoEffect string
	// Own reports that etcd does not have the setting.
	Own bool
	// OnlyFlag reports that the setting cannot be in the configuration file, because it selects the
	// file or is used before the file is read.
	OnlyFlag bool
	// SpansLines reports that the text may contain line breaks and tabs.
	SpansLines bool
	// OneOf lists the allowed words, if not all are allowed.
	OneOf []string
	// Min and Max are the allowed range in the unit of Kind (nanoseconds for a duration). If both
	// are 0, there is no range.
	Min, Max int64

	// field points to the value in a Config. It is nil in the rows of table.
	field any
	// check returns what is wrong with the decoded value, as a clause that continues after "but", or "".
	check func(c *Config) string
}

// Section is a heading in the help.
type Section string

// The sections in the order of the help. All but the last have etcd's names.
const (
	Member     Section = "Member"
	Clustering Section = "Clustering"
	Security   Section = "Security"
	Auth       Section = "Auth"
	Monitoring Section = "Profiling and Monitoring"
	Logging    Section = "Logging"
	Tracing    Section = "Distributed tracing"
	Features   Section = "Features"
	Unsafe     Section = "Unsafe feature"
	Holdfast   Section = "Holdfast"
)

// Sections returns the headings in the order of the help.
func Sections() []Section {
	return []Section{Member, Clustering, Security, Auth, Monitoring, Logging, Tracing, Features, Unsafe, Holdfast}
}

// Kind is the form in which a value is written.
type Kind int

// The kinds. In a configuration file, a text is used as it was typed, a duration or size is a
// string or a number, and a list is a string with commas or a YAML list.
const (
	Text         Kind = iota // any text
	Word                     // one of a few words
	Bool                     // true or false; a flag without a value means true
	Number                   // a whole number
	Milliseconds             // a whole number of milliseconds, or a duration such as 250ms
	Duration                 // a duration such as 250ms or 2h; in a configuration file, a bare number means nanoseconds
	Bytes                    // a whole number of bytes, or a number with KiB, MiB or GiB
	TextList                 // texts with commas between them
	URLList                  // URLs with commas between them
	Members                  // name=URL pairs with commas between them
	Retention                // a whole number or a duration, depending on another setting
	Seconds                  // a whole number of seconds, or a duration such as 10m
)

func (k Kind) String() string {
	return [...]string{"text", "word", "bool", "number", "milliseconds", "duration", "bytes", "list", "URL list",
		"members", "number or duration", "seconds"}[k]
}

// Environment returns the environment variables of the setting. The first one has precedence.
func (s Setting) Environment() []string {
	upper := strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))
	if s.Own {
		return []string{holdfastPrefix + upper}
	}
	return []string{holdfastPrefix + upper, etcdPrefix + upper}
}

// DefaultFor returns the default for a program. Only the name "etcd" makes a difference.
func (s Setting) DefaultFor(program string) string {
	if program == etcdProgram && s.EtcdDefault != "" {
		return s.EtcdDefault
	}
	return s.Default
}

// Description returns the help text, and the reason if the setting has no effect.
func (s Setting) Description() string {
	if s.NoEffect == "" {
		return s.Help
	}
	return s.Help + " Accepted for compatibility; has no effect because " + s.NoEffect + "."
}

// Flags returns the table in the order of the help. The caller may change the slice.
func Flags() []Setting { return slices.Clone(table()) }

// table returns the rows of all settings without their fields. Most commands never need it.
var table = sync.OnceValue(func() []Setting {
	rows := new(Config).settings()
	for i := range rows {
		rows[i].field = nil
	}
	return rows
})

// rowByName returns the positions in table.
var rowByName = sync.OnceValue(func() map[string]int {
	byName := map[string]int{}
	for i, s := range table() {
		byName[s.Name] = i
	}
	return byName
})

// lookup returns the row of table that has a name.
func lookup(name string) (Setting, bool) {
	i, ok := rowByName()[name]
	if !ok {
		return Setting{}, false
	}
	return table()[i], true
}

// setting returns the row of a name that the table has, with its field in c.
func (c *Config) setting(name string) Setting {
	i, ok := rowByName()[name]
	invariant.Check(ok, "there is no setting %s", name)
	return c.settings()[i]
}

const (
	holdfastPrefix = "HOLDFAST_"
	etcdPrefix     = "ETCD_"
	etcdProgram    = "etcd"
)
