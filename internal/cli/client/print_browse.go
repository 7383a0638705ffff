package client

import (
	"errors"
	"strconv"

	"holdfast/internal/lib/shell"
)

// List prints a line for each key or prefix: its number of keys and size, unless names is set, and its name.
func (p *simplePrinter) List(keys []listEntry, names bool) error { return p.list("NAME", keys, names) }

// list is List with the heading of the names. Only a terminal gets headings, once, so that scripts read only entries.
func (p *simplePrinter) list(heading string, keys []listEntry, names bool) error {
	s := &errWriter{w: p.out}
	terminal := screenOf(p.cmd, p.cmd.OutOrStdout()).terminal
	if terminal && !names && len(keys) > 0 && p.heading != heading {
		p.heading = heading
		s.printf("%10s %12s  %s\n", "KEYS", "SIZE", heading)
	}
	for _, k := range keys {
		size := strconv.FormatInt(k.Bytes, 10)
		if terminal {
			size = shell.Size(k.Bytes)
		}
		if !names {
			s.printf("%10d %12s  ", k.Keys, size)
		}
		s.printf("%s\n", p.encoded(k.Key))
	}
	return s.err
}

// ListEnd ends a list. Only a table has something left to print.
func (p *simplePrinter) ListEnd(bool) error { return nil }

func (p *jsonPrinter) List(keys []listEntry, _ bool) error {
	for _, k := range keys {
		if err := p.print(k); err != nil {
			return err
		}
	}
	return nil
}

func (p *jsonPrinter) ListEnd(bool) error { return nil }

// List collects the rows, because the columns of a table fit its widest cells.
func (p *dataTablePrinter) List(keys []listEntry, names bool) error {
	for _, k := range keys {
		row := []string{p.cell(k.Key)}
		if !names {
			row = append(row, strconv.FormatInt(k.Keys, 10), shell.Size(k.Bytes), strconv.FormatInt(k.Changed, 10))
		}
		p.rows = append(p.rows, row)
	}
	return nil
}

func (p *dataTablePrinter) ListEnd(names bool) error {
	header := []string{"key", "keys", "size", "changed"}
	if names {
		header = header[:1]
	}
	return p.draw(header, p.rows)
}

// Largest prints the result of du: the largest prefixes, and after an empty line the largest keys.
func (p *simplePrinter) Largest(prefixes, keys []listEntry) error {
	err := p.list("LARGEST PREFIXES", prefixes, false)
	if len(prefixes) > 0 && len(keys) > 0 {
		err = errors.Join(err, p.line(""))
	}
	return errors.Join(err, p.list("LARGEST KEYS", keys, false))
}

func (p *jsonPrinter) Largest(prefixes, keys []listEntry) error {
	return p.print(struct {
		Prefixes []listEntry `json:"prefixes"`
		Largest  []listEntry `json:"largest_keys"`
	}{prefixes, keys})
}

func (p *dataTablePrinter) Largest(prefixes, keys []listEntry) error {
	for _, list := range []struct {
		title string
		rows  []listEntry
	}{{"prefix", prefixes}, {"key", keys}} {
		var rows [][]string
		for _, k := range list.rows {
			rows = append(rows, []string{p.cell(k.Key), strconv.FormatInt(k.Keys, 10), shell.Size(k.Bytes), strconv.FormatInt(k.Changed, 10)})
		}
		if err := p.draw([]string{list.title, "keys", "size", "changed"}, rows); err != nil {
			return err
		}
	}
	return nil
}

func (p *simplePrinter) Can(answer permissionResult) error {
	return p.line("%s", answer.sentence())
}

func (p *jsonPrinter) Can(answer permissionResult) error { return p.print(answer) }
