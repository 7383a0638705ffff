package datadir

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/lib/ident"
)

// An incarnation is a random number chosen when a data directory is created. It tells apart two directories of one
// member. The file INCARNATIONS has one line for each other member, between a header and a checksum (see seal).

// MaxIncarnations is the largest number of members in INCARNATIONS. It keeps the file below maxSealedBytes.
const MaxIncarnations = 1024

const incarnationsMagic = "holdfast incarnations of other members"

func encodeIncarnations(known map[ident.MemberID]uint64) []byte {
	var lines []string
	for _, id := range slices.Sorted(maps.Keys(known)) {
		lines = append(lines, fmt.Sprintf("member %x %x", uint64(id), known[id]))
	}
	return seal(incarnationsMagic, lines...)
}

// decodeIncarnations parses the file INCARNATIONS. It returns for each other member the random id of the data directory
// with which it is known (its incarnation). path is for errors.
func decodeIncarnations(path string, content []byte) (map[ident.MemberID]uint64, error) {
	lines, err := unseal(incarnationsMagic, path, content)
	if err != nil {
		return nil, err
	}
	known := make(map[ident.MemberID]uint64, len(lines))
	for i, line := range lines {
		text, labelled := strings.CutPrefix(line, "member ")
		first, second, _ := strings.Cut(text, " ")
		id, errID := strconv.ParseUint(first, 16, 64)
		incarnation, errIncarnation := strconv.ParseUint(second, 16, 64)
		if !labelled || errID != nil || errIncarnation != nil || id == 0 || incarnation == 0 {
			return nil, &Corruption{path, lineOffset(content, i+2), "the line must be \"member\" and two hexadecimal numbers that are not 0"}
		}
		known[ident.MemberID(id)] = incarnation
	}
	return known, nil
}

// Incarnations returns the known incarnations of the other members. There are none in a new directory.
func (d *Dir) Incarnations() (map[ident.MemberID]uint64, error) {
	content, exists, err := d.readSealed(incarnationsName)
	if err != nil || !exists {
		return nil, err
	}
	return decodeIncarnations(d.join(incarnationsName), content)
}

// SetIncarnations replaces the result of Incarnations. The change is durable when it returns without an error. Unlike
// the other methods, it may run concurrently with any other method, but not with itself.
func (d *Dir) SetIncarnations(known map[ident.MemberID]uint64) error {
	d.mustBeWritable()
	if len(known) > MaxIncarnations {
		return fmt.Errorf("write %s: it holds at most %d members, not %d", d.join(incarnationsName), MaxIncarnations, len(known))
	}
	return d.writeSealed(incarnationsName, encodeIncarnations(known))
}
