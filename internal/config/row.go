package config

import (
	"net/url"
	"time"
)

// A row of the table is declared as in package flag: its kind, its field, its name and its default. The methods below
// set the other fields of Setting. The field's type must fit the kind, or the row does not compile.

type integer interface{ int64 | uint64 | uint32 }

func newRow(kind Kind, field any, name, def string) Setting {
	return Setting{Kind: kind, field: field, Name: name, Default: def}
}

func text(p *string, name, def string) Setting            { return newRow(Text, p, name, def) }
func word(p *string, name, def string) Setting            { return newRow(Word, p, name, def) }
func retention(p *string, name, def string) Setting       { return newRow(Retention, p, name, def) }
func boolean(p *bool, name, def string) Setting           { return newRow(Bool, p, name, def) }
func number[T integer](p *T, name, def string) Setting    { return newRow(Number, p, name, def) }
func size[T integer](p *T, name, def string) Setting      { return newRow(Bytes, p, name, def) }
func duration(p *time.Duration, name, def string) Setting { return newRow(Duration, p, name, def) }
func textList(p *[]string, name, def string) Setting      { return newRow(TextList, p, name, def) }
func urlList(p *[]url.URL, name, def string) Setting      { return newRow(URLList, p, name, def) }

func seconds[T integer](p *T, name, def string) Setting { return newRow(Seconds, p, name, def) }

func milliseconds(p *time.Duration, name, def string) Setting {
	return newRow(Milliseconds, p, name, def)
}

func memberList(p *[]InitialMember, name, def string) Setting { return newRow(Members, p, name, def) }

func listenURLs(p *[]url.URL, name, def string) Setting {
	return urlList(p, name, def).checked(func(*Config) string { return checkListenURLs(*p) })
}

func advertisedURLs(p *[]url.URL, name, def string) Setting {
	return urlList(p, name, def).checked(func(*Config) string { return checkAdvertisedURLs(*p) })
}

func tlsVersion(p *string, name, def string) Setting {
	return text(p, name, def).checked(func(*Config) string { return checkTLSVersion(*p) })
}

func (s Setting) help(text string) Setting                { s.Help = text; return s }
func (s Setting) noEffect(because string) Setting         { s.NoEffect = because; return s }
func (s Setting) asEtcd(def string) Setting               { s.EtcdDefault = def; return s }
func (s Setting) oneOf(words ...string) Setting           { s.OneOf = words; return s }
func (s Setting) between(least, most int64) Setting       { s.Min, s.Max = least, most; return s }
func (s Setting) checked(by func(*Config) string) Setting { s.check = by; return s }
func (s Setting) own() Setting                            { s.Own = true; return s }
func (s Setting) onlyFlag() Setting                       { s.OnlyFlag = true; return s }
func (s Setting) spansLines() Setting                     { s.SpansLines = true; return s }

// lasting is between for a duration.
func (s Setting) lasting(least, most time.Duration) Setting {
	return s.between(int64(least), int64(most))
}

// under puts rows under a heading of the help.
func under(section Section, rows ...Setting) []Setting {
	for i := range rows {
		rows[i].Section = section
		rows[i].Own = rows[i].Own || section == Holdfast
	}
	return rows
}
