package lease

import (
	"slices"

	"holdfast/internal/lib/ident"
)

// owners numbers the names of the owners, so that a slot needs no pointer. The number 0 means no owner.
type owners struct {
	numbers map[string]uint32
	list    []owner  // by number, less one
	free    []uint32 // the numbers of owners whose last lease has ended
}

type owner struct {
	name   string
	leases int
}

// add counts a lease of the named owner, and returns the owner's number.
func (o *owners) add(name string) uint32 {
	if name == "" {
		return 0
	}
	number := o.numbers[name]
	if number == 0 {
		if n := len(o.free); n > 0 {
			number, o.free = o.free[n-1], o.free[:n-1]
		} else {
			o.list = append(o.list, owner{})
			number = uint32(len(o.list))
		}
		if o.numbers == nil {
			o.numbers = map[string]uint32{}
		}
		o.numbers[name], o.list[number-1] = number, owner{name: name}
	}
	o.list[number-1].leases++
	return number
}

// remove undoes an add that has returned number.
func (o *owners) remove(number uint32) {
	if number == 0 {
		return
	}
	one := &o.list[number-1]
	if one.leases--; one.leases == 0 {
		delete(o.numbers, one.name)
		o.free = append(o.free, number)
	}
}

func (o *owners) name(number uint32) string {
	if number == 0 {
		return ""
	}
	return o.list[number-1].name
}

// CountOwnedBy returns the number of leases of an owner.
func (t *Table) CountOwnedBy(name string) int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if number := t.mu.owners.numbers[name]; number != 0 {
		return t.mu.owners.list[number-1].leases
	}
	return 0
}

// OwnedBy returns the ids of an owner's leases in order, with the Writer's own changes. It scans all leases.
func (w *Writer) OwnedBy(name string) (ids []ident.LeaseID) {
	if number := w.table.mu.owners.numbers[name]; number != 0 {
		for _, s := range w.table.mu.slots {
			if s.owner != number {
				continue
			}
			if _, changed := w.changed[s.ID]; !changed {
				ids = append(ids, s.ID)
			}
		}
	}
	for id, c := range w.changed {
		if !c.removed && c.lease.Owner == name {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
