package datadir

import (
	"strconv"
	"strings"
)

// The files PLEDGE and WITNESS exist only in a fresh directory. They have lines with "url" and a Go string literal.
const (
	pledgeMagic  = "holdfast founders of a cluster"
	witnessMagic = "holdfast member that knows an earlier data directory"
)

// Pledge returns the peer URLs that SetPledge has recorded, or nil.
func (d *Dir) Pledge() ([]string, error) { return d.readList(pledgeName, pledgeMagic, "url") }

// SetPledge records durably in a fresh directory that the members at these peer URLs were all empty, and will found a
// cluster. The record outlasts an interrupted Init, and is gone when the member exists.
func (d *Dir) SetPledge(urls []string) error { return d.writeURLs(pledgeName, pledgeMagic, urls) }

// Witnesses returns the peer URLs that SetWitnesses has recorded, or nil.
func (d *Dir) Witnesses() ([]string, error) { return d.readList(WitnessName, witnessMagic, "url") }

// SetWitnesses records durably in a fresh directory that the members at these peer URLs have refused it, because they
// know a cluster that has run. The record is gone when a member exists in the directory.
func (d *Dir) SetWitnesses(urls []string) error { return d.writeURLs(WitnessName, witnessMagic, urls) }

// encodeList returns a text file in which each line has a label and a quoted item. The last label is repeated.
func encodeList(magic string, items []string, labels ...string) []byte {
	lines := make([]string, len(items))
	for i, item := range items {
		lines[i] = labels[min(i, len(labels)-1)] + " " + strconv.QuoteToASCII(item)
	}
	return seal(magic, lines...)
}

func (d *Dir) writeURLs(name, magic string, urls []string) error {
	d.mustBeWritable()
	return d.writeSealed(name, encodeList(magic, urls, "url"))
}

// readList returns the items of a checksummed text file whose first line is magic, or nil if there is no such file.
// Each line is a label and a quoted item. Line i must have labels[i], and the last label repeats.
func (d *Dir) readList(name, magic string, labels ...string) (items []string, err error) {
	content, exists, err := d.readSealed(name)
	if err != nil || !exists {
		return nil, err
	}
	lines, err := unseal(magic, d.join(name), content)
	if err != nil {
		return nil, err
	}
	items = make([]string, 0, len(lines))
	for i, line := range lines {
		label := labels[min(i, len(labels)-1)]
		quoted, ok := strings.CutPrefix(line, label+" ")
		item, err := strconv.Unquote(quoted)
		if !ok || err != nil {
			return nil, &Corruption{d.join(name), lineOffset(content, i+2), "the line must be " + strconv.Quote(label) + " and a quoted text"}
		}
		items = append(items, item)
	}
	return items, nil
}

// readItem is like readList, for a file that must have one valid item. It returns "" if there is no such file.
func (d *Dir) readItem(name, magic, label string, valid func(string) bool) (string, error) {
	items, err := d.readList(name, magic, label)
	if items == nil {
		return "", err
	}
	if len(items) != 1 || !valid(items[0]) {
		return "", &Corruption{d.join(name), lineOffset(seal(magic), 2), "there must be one line with a valid " + label}
	}
	return items[0], nil
}
