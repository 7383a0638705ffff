package datadir

import (
	"fmt"
	"strconv"
	"strings"

	"holdfast/internal/lib/ident"
)

// RECOVERED and REPLACED have two lines, "recoveries" and "origins". Each has a Go string literal with hexadecimal
// numbers between spaces. RECOVERING has a line "plan" with nine such numbers and then the URLs of Loss.Uncompared, and
// lines "voter" with a peer URL each.
const (
	recoveredName   = "RECOVERED"
	recoveredMagic  = "holdfast recoveries that have made this history"
	replacedMagic   = "holdfast recoveries that have replaced this history"
	recoveringName  = "RECOVERING"
	recoveringMagic = "holdfast recovery that the next start completes"

	// ReplacedName is the file that an operator removes if the recovered cluster is gone for good.
	ReplacedName = "REPLACED"
)

// RecoveryPlan is what "holdfast recover" has decided.
type RecoveryPlan struct {
	ID       uint64         // random; 0 if there is no plan
	Last     ident.Position // the end of the log for which the plan was made
	From, To ident.Revision // the revision there, and the one at which the recovered cluster begins
	Voters   []string       // the peer URLs of the confirmed survivors
	Accepted Loss           // what the operator has seen, and given up with --discard-newer
}

// Loss is what other copies have, or may have, beyond the survivor of a recovery. The zero value is no loss.
type Loss struct {
	Log        ident.Position // the end of the newest log, if that is another member's
	Uncompared []string       // the peer URLs of members that run, but do not tell how far their logs reach

	Archived      ident.Revision // the end of the archive, if that is above the survivor's revision
	ArchiveUnread bool           // the archive cannot be read
}

// Lineage returns the recoveries that have made the history of this directory.
func (d *Dir) Lineage() (ident.Lineage, error) { return d.readLineage(recoveredName, recoveredMagic) }

// SetLineage records the lineage durably.
func (d *Dir) SetLineage(l ident.Lineage) error {
	return d.writeLineage(recoveredName, recoveredMagic, l)
}

// ReplacedBy returns what SetReplacedBy has recorded, or the zero value.
func (d *Dir) ReplacedBy() (ident.Lineage, error) { return d.readLineage(ReplacedName, replacedMagic) }

// SetReplacedBy records durably that a recovery has replaced the history of this directory. Without the record, the old
// members would form their majority again whenever they do not reach the recovered ones.
func (d *Dir) SetReplacedBy(l ident.Lineage) error {
	return d.writeLineage(ReplacedName, replacedMagic, l)
}

func (d *Dir) writeLineage(name, magic string, l ident.Lineage) error {
	d.mustBeWritable()
	items := []string{formatNumbers(l.Recoveries...), formatNumbers(l.Origins...)}
	return d.writeSealed(name, encodeList(magic, items, "recoveries", "origins"))
}

func (d *Dir) readLineage(name, magic string) (ident.Lineage, error) {
	items, err := d.readList(name, magic, "recoveries", "origins")
	if items == nil {
		return ident.Lineage{}, err
	}
	if len(items) == 2 {
		recoveries, valid := parseNumbers(items[0])
		origins, validOrigins := parseNumbers(items[1])
		if valid && validOrigins && len(recoveries) > 0 {
			return ident.Lineage{Recoveries: recoveries, Origins: origins}, nil
		}
	}
	return ident.Lineage{}, &Corruption{d.join(name), lineOffset(seal(magic), 2), "there must be two lines of numbers"}
}

// RecoveryPlan returns what SetRecoveryPlan has recorded, or the zero value.
func (d *Dir) RecoveryPlan() (RecoveryPlan, error) {
	items, err := d.readList(recoveringName, recoveringMagic, "plan", "voter")
	if items == nil {
		return RecoveryPlan{}, err
	}
	if len(items) > 1 {
		if p, valid := parsePlan(items[0]); valid {
			p.Voters = items[1:]
			return p, nil
		}
	}
	return RecoveryPlan{}, &Corruption{d.join(recoveringName), lineOffset(seal(recoveringMagic), 2),
		"there must be a line with nine numbers, and a voter"}
}

// parsePlan reads the line "plan". Its short form does not say which loss the operator has seen, so it accepts none.
func parsePlan(line string) (p RecoveryPlan, valid bool) {
	const short, full = 6, 9
	fields := strings.Fields(line)
	if len(fields) > full {
		fields, p.Accepted.Uncompared = fields[:full], fields[full:]
	}
	n, valid := parseNumbers(strings.Join(fields, " "))
	if !valid || len(n) != short && len(n) != full {
		return p, false
	}
	p.ID, p.Last = n[0], ident.Position{Index: ident.Index(n[1]), Term: ident.Term(n[2])}
	p.From, p.To = ident.Revision(n[3]), ident.Revision(n[4])
	if len(n) == full {
		p.Accepted.Log = ident.Position{Index: ident.Index(n[5]), Term: ident.Term(n[6])}
		p.Accepted.Archived, p.Accepted.ArchiveUnread = ident.Revision(n[7]), n[8] == 1
	}
	return p, p.ID != 0
}

// SetRecoveryPlan records a plan durably.
func (d *Dir) SetRecoveryPlan(p RecoveryPlan) error {
	d.mustBeWritable()
	var unread uint64
	if p.Accepted.ArchiveUnread {
		unread = 1
	}
	numbers := formatNumbers(p.ID, uint64(p.Last.Index), uint64(p.Last.Term), uint64(p.From), uint64(p.To),
		uint64(p.Accepted.Log.Index), uint64(p.Accepted.Log.Term), uint64(p.Accepted.Archived), unread)
	line := strings.Join(append([]string{numbers}, p.Accepted.Uncompared...), " ")
	items := append([]string{line}, p.Voters...)
	return d.writeSealed(recoveringName, encodeList(recoveringMagic, items, "plan", "voter"))
}

// EndRecoveryPlan durably removes the plan, if there is one.
func (d *Dir) EndRecoveryPlan() error {
	d.mustBeWritable()
	return d.removeMarks(recoveringName)
}

func formatNumbers(numbers ...uint64) string { return strings.Trim(fmt.Sprintf("%x", numbers), "[]") }

func parseNumbers(text string) (numbers []uint64, valid bool) {
	for field := range strings.FieldsSeq(text) {
		n, err := strconv.ParseUint(field, 16, 64)
		if err != nil {
			return nil, false
		}
		numbers = append(numbers, n)
	}
	return numbers, true
}
