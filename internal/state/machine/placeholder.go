package machine

import "holdfast/internal/storage/store"

// Placeholder sets the records of a store that has m's position, members, alarms and users, but no keys and no leases.
// A member with a wrong or outdated state keeps it while it fetches the right one, if its disk has no room for two.
// That is enough to vote, and to check the rights of callers. Nothing may be read from it or applied to it.
//
// No entry may be applied to m during the call. The errors are failures of the store.
func (m *Machine) Placeholder(set func(key, value []byte)) error {
	state := m.state
	state.LiveKeys, state.LiveBytes, state.Versions = 0, 0, 0
	// If an operator removes the mark of the quarantine, the next comparison of digests still finds this store wrong.
	state.Digest = ^state.Digest
	set(store.AppliedKey(), store.EncodeApplied(state))
	if covered, err := m.passesCovered(); err != nil {
		return err
	} else if covered {
		set(keySizesKey, KeyCount{}.appendRecordWith(nil, state.Revision, flagPassesCovered))
	}
	for _, family := range []byte{store.FamilyAuth, store.FamilyMember, store.FamilyAlarm} {
		lower, upper := store.FamilyBounds(family)
		err := m.db.Visit(lower, upper, func(key, value []byte) error {
			set(key, value)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
