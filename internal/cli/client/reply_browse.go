package client

import (
	"holdfast/internal/lib/shell"
)

// listEntry is a key, or with Below a prefix, with the number of its keys, their bytes and their latest mod revision.
type listEntry struct {
	Key     []byte `json:"key"`
	Below   bool   `json:"below,omitempty"`
	Keys    int64  `json:"keys,omitempty"`
	Bytes   int64  `json:"bytes,omitempty"`
	Changed int64  `json:"changed,omitempty"`
}

// list prints keys and prefixes as they arrive: their number of keys and size, unless names is set, and their name.
// Only a terminal gets the heading, once, so that scripts read only entries.
func (p *printer) list(heading string, keys []listEntry, names bool) {
	if p.format == formatSimple && p.terminal() && !names && len(keys) > 0 && p.heading != heading {
		p.heading = heading
		p.line("%10s %12s  %s", "KEYS", "SIZE", heading)
	}
	for _, k := range keys {
		switch {
		case p.format == formatJSON:
			p.json(k)
		case p.format == formatTable && names:
			p.addRow(p.cell(k.Key))
		case p.format == formatTable:
			p.addRow(p.cell(k.Key), k.Keys, shell.Size(k.Bytes), k.Changed)
		case names:
			p.line("%s", p.encoded(k.Key))
		case p.terminal():
			p.line("%10d %12s  %s", k.Keys, shell.Size(k.Bytes), p.encoded(k.Key))
		default:
			p.line("%10d %12d  %s", k.Keys, k.Bytes, p.encoded(k.Key))
		}
	}
}

// endList draws the table of a list. title is that of its first column.
func (p *printer) endList(title string, names bool) {
	if names {
		p.endTable(title)
	} else {
		p.endTable(title, "keys", "size", "changed")
	}
}

// largestReply shows the largest prefixes, and then the largest keys.
func largestReply(prefixes, keys []listEntry) reply {
	return reply{
		data: struct {
			Prefixes []listEntry `json:"prefixes"`
			Largest  []listEntry `json:"largest_keys"`
		}{prefixes, keys},
		simple: func(p *printer) {
			p.list("LARGEST PREFIXES", prefixes, false)
			p.endList("prefix", false)
			if p.format == formatSimple && len(prefixes) > 0 && len(keys) > 0 {
				p.line("")
			}
			p.list("LARGEST KEYS", keys, false)
			p.endList("key", false)
		},
	}
}
