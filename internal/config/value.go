package config

import (
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"holdfast/internal/lib/sizetext"
	"holdfast/internal/lib/timetext"
)

// A Setting is a row of the table of settings. s.field points to its field in a Config, and s.Kind is the form of its text.

// decode stores the value in text in the field of s. The complaint is a clause that continues after "but". decode
// checks the range and the words of the row, but not what depends on other settings.
func (s Setting) decode(text string) (complaint string) {
	switch p := s.field.(type) {
	case *string:
		if s.Name == "log-level" {
			text = levelName(text)
		}
		if s.Kind == Word && !slices.Contains(s.OneOf, text) {
			return "must be " + english.WordSeries(s.OneOf, "or")
		}
		*p = text
	case *bool:
		v, err := strconv.ParseBool(text)
		if err != nil {
			return "must be true or false"
		}
		*p = v
	case *[]string:
		*p = splitList(text)
		if len(*p) == 0 && s.Default != "" {
			return "must name at least one"
		}
	case *[]url.URL:
		if text == "" && s.Default == "" {
			*p = nil
			return ""
		}
		*p, complaint = decodeURLs(text)
	case *[]InitialMember:
		*p, complaint = decodeMembers(text)
	default:
		var v int64
		if v, complaint = s.decodeNumber(text); complaint == "" {
			s.store(v)
		}
	}
	return complaint
}

// levelName returns the name of a log level. As in etcd, capitals and the name warning are allowed.
func levelName(text string) string {
	text = strings.ToLower(text)
	if text == "warning" {
		return "warn"
	}
	return text
}

// store writes v, a number in the unit of s.Kind, to the field of s.
func (s Setting) store(v int64) {
	if s.Kind == Milliseconds {
		v *= int64(time.Millisecond)
	}
	field := reflect.ValueOf(s.field).Elem()
	field.Set(reflect.ValueOf(v).Convert(field.Type()))
}

// decodeNumber reads a number in the unit of the kind, and checks the row's range.
func (s Setting) decodeNumber(text string) (v int64, complaint string) {
	var err error
	switch s.Kind {
	case Seconds:
		v, err = timetext.ParseSeconds(text, 0)
	case Milliseconds:
		if v, err = strconv.ParseInt(text, 0, 64); err != nil {
			var d time.Duration
			if d, err = timetext.ParseDuration(text); err == nil && d%time.Millisecond != 0 {
				return 0, "must be a whole number of milliseconds"
			}
			v = int64(d / time.Millisecond)
		}
	case Duration:
		var d time.Duration
		d, err = timetext.ParseDuration(text)
		v = int64(d)
	case Bytes:
		v, err = sizetext.Parse(text)
	default:
		v, err = strconv.ParseInt(text, 0, 64)
	}
	if err != nil || (s.Min != 0 || s.Max != 0) && (v < s.Min || v > s.Max) {
		return 0, "must be " + s.allowed()
	}
	if _, unsigned := s.field.(*uint64); unsigned && v < 0 {
		return 0, "must be at least 0"
	}
	return v, ""
}

// allowed describes the allowed values in words.
func (s Setting) allowed() string {
	unit := map[Kind]string{
		Number: "a whole number", Milliseconds: "a whole number of milliseconds",
		Duration: "a duration such as 250ms or 2h", Bytes: "a number of bytes such as 1048576 or 64MiB",
		Seconds: "a whole number of seconds",
	}[s.Kind]
	switch {
	case s.Kind == Word:
		return english.WordSeries(s.OneOf, "or")
	case s.Min == 0 && s.Max == 0:
		return unit
	}
	return fmt.Sprintf("%s from %s to %s", unit, s.formatNumber(s.Min), s.formatNumber(s.Max))
}

// format is the inverse of decode.
func (s Setting) format() string {
	switch p := s.field.(type) {
	case *string:
		return *p
	case *bool:
		return strconv.FormatBool(*p)
	case *[]string:
		return strings.Join(*p, ",")
	case *[]url.URL:
		return FormatURLs(*p)
	case *[]InitialMember:
		return FormatMembers(*p)
	}
	v := reflect.ValueOf(s.field).Elem().Convert(reflect.TypeFor[int64]()).Int()
	if s.Kind == Milliseconds {
		v /= int64(time.Millisecond)
	}
	return s.formatNumber(v)
}

func (s Setting) formatNumber(v int64) string {
	switch s.Kind {
	case Duration:
		return time.Duration(v).String()
	case Bytes:
		return formatBytes(v)
	}
	return strconv.FormatInt(v, 10)
}

// Value returns the value of a setting in the form of a flag, or "" for an unknown name. Some lists
// are sorted, without duplicates.
func (c *Config) Value(name string) string {
	if _, ok := lookup(name); !ok {
		return ""
	}
	return c.setting(name).format()
}

var byteUnits = []struct {
	suffix string
	bytes  int64
}{{"GiB", gib}, {"MiB", mib}, {"KiB", kib}}

// formatBytes uses a unit only if the number is exact with it.
func formatBytes(v int64) string {
	for _, u := range byteUnits {
		if v != 0 && v%u.bytes == 0 {
			return strconv.FormatInt(v/u.bytes, 10) + u.suffix
		}
	}
	return strconv.FormatInt(v, 10)
}

// splitList splits at commas and trims blanks. It removes empty parts and duplicates, and keeps the order.
func splitList(text string) []string {
	var parts []string
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part != "" && !slices.Contains(parts, part) {
			parts = append(parts, part)
		}
	}
	return parts
}

// WithDefaults returns a copy of c in which each number that is 0, although its range begins above 0, has its default.
// A program that fills a Config itself may have left such a field out.
func (c Config) WithDefaults() Config {
	for _, s := range c.settings() {
		if s.Min > 0 && s.format() == s.formatNumber(0) {
			s.decode(s.DefaultFor(c.Program))
		}
	}
	return c
}
