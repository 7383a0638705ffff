package datadir

import (
	"errors"

	"holdfast/internal/lib/ident"
)

// Marks has the contents of the optional files that affect the start of a member.
type Marks struct {
	Quarantine    Quarantine // the zero value if the store is not in quarantine
	RanOutOfSpace bool       // see Dir.SetRanOutOfSpace
	Divergence    string     // the proof that a leader lacks entries that the member has committed, or ""
	NewCluster    uint32     // version of the state machine with which a new cluster must begin, or 0
	Restored      bool       // see Dir.Restored

	Lineage    ident.Lineage
	ReplacedBy ident.Lineage // see Dir.SetReplacedBy
	Recovery   RecoveryPlan
}

// Marks reads the file DISOWNED and the files of the fields of Marks. An error means that the member must not start:
// one of them is damaged or unreadable, the log is that of another directory, or the cluster refuses the directory
// (ErrDisowned).
// The member's start and the checks of a stopped member all call it, so that they agree.
func (d *Dir) Marks() (m Marks, err error) {
	if err := d.CheckOwned(); err != nil {
		return Marks{}, err
	}
	if err := d.checkOwnLog(); err != nil {
		return Marks{}, err
	}
	if m.Quarantine, _, err = d.Quarantine(); err != nil {
		return Marks{}, err
	}
	if m.RanOutOfSpace, err = d.RanOutOfSpace(); err != nil {
		return m, err
	}
	if m.Divergence, err = d.Divergence(); err != nil {
		return Marks{}, err
	}
	if m.Restored, err = d.Restored(); err != nil {
		return Marks{}, err
	}
	if m.Lineage, err = d.Lineage(); err != nil {
		return Marks{}, err
	}
	if m.ReplacedBy, err = d.ReplacedBy(); err != nil {
		return Marks{}, err
	}
	if m.Recovery, err = d.RecoveryPlan(); err != nil {
		// Without a lineage no recovery has begun, so the data is as it was before the plan.
		if damage, ok := errors.AsType[*Corruption](err); ok && m.Lineage.Last() == 0 {
			err = newOpenError(ErrCorrupt, "%s is damaged at offset %d: %s. It has only the plan of a recovery: "+
				"run \"holdfast recover --cancel\", and then plan again.", damage.File, damage.Offset, damage.What)
		}
		return Marks{}, err
	}
	m.NewCluster, err = d.NewCluster()
	return m, err
}
