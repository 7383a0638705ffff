package batch

import "holdfast/internal/storage/store"

// A cursor walks the overlay, the index of the batch's own records. The overlay has a sorted list for each family
// (first byte of a key). c.f is the current family, or nil without a position, and c.at the position in it. c.data has the
// bytes of the batch. Bounds are [lower, upper); an empty one is no bound.

// seekGE moves the cursor to the batch's first record at or after key within [lower, upper). The records are in one
// sorted list for each first byte of a key (a family). c.f is the list found, or nil if there is no such record.
func (c *cursor) seekGE(o *overlay, key, lower, upper []byte) {
	if len(lower) > 0 && (len(key) == 0 || store.Compare(key, lower) < 0) {
		key = lower
	}
	from := familyOf(key)
	c.f = o.next(c.data, from, lastFamily(upper))
	if c.f == nil {
		return
	}
	c.at = position{}
	if int(c.f.first) == from {
		c.at, _ = c.f.find(c.data, key)
	}
	c.ascend(o, upper)
}

// seekLT moves the cursor to the batch's last record before key within [lower, upper); a nil key stands for the end.
// The records are in one sorted list for each first byte of a key (a family). c.f is the list found, or nil if there is
// no such record.
func (c *cursor) seekLT(o *overlay, key, lower, upper []byte) {
	if len(upper) > 0 && (len(key) == 0 || store.Compare(upper, key) < 0) {
		key = upper
	}
	to := lastFamily(key)
	c.f = o.previous(c.data, familyOf(lower), to)
	if c.f == nil {
		return
	}
	c.at = c.f.last()
	if int(c.f.first) == to && len(key) > 0 {
		c.at, _ = c.f.find(c.data, key)
		c.at = c.f.before(c.at)
	}
	c.descend(o, lower)
}

// next moves to the next record below upper.
func (c *cursor) next(o *overlay, upper []byte) {
	c.at = c.f.after(c.at)
	c.ascend(o, upper)
}

// prev moves to the previous record at or above lower.
func (c *cursor) prev(o *overlay, lower []byte) {
	c.at = c.f.before(c.at)
	c.descend(o, lower)
}

// ascend loads the record at the cursor after a move forward. Past the end of its list, c.f, it goes on to the list for
// the next first byte of keys. It sets c.f to nil if no record is left below upper.
func (c *cursor) ascend(o *overlay, upper []byte) {
	for c.at.run == len(c.f.runs) {
		if c.f = o.next(c.data, int(c.f.first)+1, lastFamily(upper)); c.f == nil {
			return
		}
		c.at = position{}
	}
	c.load()
	if len(upper) > 0 && store.Compare(c.key, upper) >= 0 {
		c.f = nil
	}
}

// descend loads the record at the cursor after a move backwards. Before the start of its list, c.f, it goes on to the
// list for the previous first byte of keys. It sets c.f to nil if no record is left at or above lower.
func (c *cursor) descend(o *overlay, lower []byte) {
	for c.at.run < 0 {
		if c.f = o.previous(c.data, familyOf(lower), int(c.f.first)-1); c.f == nil {
			return
		}
		c.at = c.f.last()
	}
	c.load()
	if len(lower) > 0 && store.Compare(c.key, lower) < 0 {
		c.f = nil
	}
}

// load loads the record at the position of the cursor.
func (c *cursor) load() {
	c.rec = c.f.runs[c.at.run][c.at.at]
	c.key = c.rec.key(c.data)
}

// familyOf returns the family of a key, which is its first byte, or -1 for a bare suffix, which
// sorts before all families.
func familyOf(key []byte) int {
	if store.Split(key) == 0 {
		return -1
	}
	return int(key[0])
}

// lastFamily returns the highest first byte that a key below upper can have.
func lastFamily(upper []byte) int {
	if len(upper) == 0 {
		return 255
	}
	return familyOf(upper)
}
