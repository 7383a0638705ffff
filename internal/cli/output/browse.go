package output

import (
	"holdfast/internal/lib/shell"
)

// ListEntry is a key, or with Below a prefix, with the number of its keys, their bytes and their latest mod revision.
type ListEntry struct {
	Key     []byte `json:"key"`
	Below   bool   `json:"below,omitempty"`
	Keys    int64  `json:"keys,omitempty"`
	Bytes   int64  `json:"bytes,omitempty"`
	Changed int64  `json:"changed,omitempty"`
}

// List prints keys and prefixes as they arrive: their number of keys and size, unless namesOnly is set, and their name.
// Only a terminal gets the heading, once, so that scripts read only entries.
func (p *Printer) List(heading string, keys []ListEntry, namesOnly bool) {
	if p.Format == Simple && p.Terminal() && !namesOnly && len(keys) > 0 && p.heading != heading {
		p.heading = heading
		p.Line("%10s %12s  %s", "KEYS", "SIZE", heading)
	}
	for _, k := range keys {
		switch {
		case p.Format == JSON:
			p.JSON(k)
		case p.Format == Table && namesOnly:
			p.AddRow(p.Cell(k.Key))
		case p.Format == Table:
			p.AddRow(p.Cell(k.Key), k.Keys, shell.Size(k.Bytes), k.Changed)
		case namesOnly:
			p.Line("%s", p.Encoded(k.Key))
		case p.Terminal():
			p.Line("%10d %12s  %s", k.Keys, shell.Size(k.Bytes), p.Encoded(k.Key))
		default:
			p.Line("%10d %12d  %s", k.Keys, k.Bytes, p.Encoded(k.Key))
		}
	}
}

// EndList draws the table of a list. title is that of its first column.
func (p *Printer) EndList(title string, namesOnly bool) {
	if namesOnly {
		p.EndTable(title)
	} else {
		p.EndTable(title, "keys", "size", "changed")
	}
}

// LargestReply shows the largest prefixes, and then the largest keys.
func LargestReply(prefixes, keys []ListEntry) Reply {
	return Reply{
		Data: struct {
			Prefixes []ListEntry `json:"prefixes"`
			Largest  []ListEntry `json:"largest_keys"`
		}{prefixes, keys},
		Simple: func(p *Printer) {
			p.List("LARGEST PREFIXES", prefixes, false)
			p.EndList("prefix", false)
			if p.Format == Simple && len(prefixes) > 0 && len(keys) > 0 {
				p.Line("")
			}
			p.List("LARGEST KEYS", keys, false)
			p.EndList("key", false)
		},
	}
}
