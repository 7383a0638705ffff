package batch

import (
	"cmp"
	"math"
	"slices"

	"holdfast/internal/storage/store"
)

// tombstone is the value length of a deletion.
const tombstone = math.MaxUint32

// record is the position of a key and its value in the bytes of the batch.
type record struct{ keyAt, keyLen, valueAt, valueLen uint32 }

func (r record) key(data []byte) []byte { return data[r.keyAt : r.keyAt+r.keyLen : r.keyAt+r.keyLen] }

func (r record) value(data []byte) []byte {
	if r.valueLen == tombstone {
		return nil
	}
	return data[r.valueAt : r.valueAt+r.valueLen : r.valueAt+r.valueLen]
}

// overlay is an index of the records in a batch, by family, so that reads see them. Its methods take the bytes of the
// batch as data. Keys are ordered by their first byte, which is the family, so the families one after another give the
// order of all keys.
type overlay struct {
	place    [256]uint16 // index of a family in families, plus 1; 0 for none
	families []*family   // in key order
}

// family holds the records of one family. sorted has the latest record of each key. unsorted has the records since the
// last read, in the order of writing.
type family struct {
	first    byte
	sorted   []record
	unsorted []record
}

// add appends a record to the family of keys that begin with first. Sorting waits until the family is read.
func (o *overlay) add(first byte, r record) {
	p := o.place[first]
	if p == 0 {
		o.families = append(o.families, &family{first: first})
		slices.SortFunc(o.families, func(a, b *family) int { return cmp.Compare(a.first, b.first) })
		for i, f := range o.families {
			o.place[f.first] = uint16(i + 1)
		}
		p = o.place[first]
	}
	f := o.families[p-1]
	f.unsorted = append(f.unsorted, r)
}

// clear removes the records and keeps the memory.
func (o *overlay) clear() {
	for _, f := range o.families {
		f.sorted, f.unsorted = f.sorted[:0], f.unsorted[:0]
	}
}

// shrink frees the memory of an empty overlay, if it has become large.
func (o *overlay) shrink() {
	const retained = 1 << 16
	for _, f := range o.families {
		if max(cap(f.sorted), cap(f.unsorted)) > retained {
			f.sorted, f.unsorted = nil, nil
		}
	}
}

// family returns the batch's records whose keys begin with the byte first, or nil if there are none. It sorts those
// written since the last read. data is the encoded batch, into which the records point.
func (o *overlay) family(data []byte, first byte) *family {
	p := o.place[first]
	if p == 0 {
		return nil
	}
	f := o.families[p-1]
	if len(f.unsorted) > 0 {
		f.sort(data)
	}
	if len(f.sorted) == 0 {
		return nil
	}
	return f
}

// get returns the last write or deletion of key in the batch, and whether there is one. data is the encoded batch, into
// which the records point.
func (o *overlay) get(data, key []byte) (record, bool) {
	if len(key) == 0 {
		return record{}, false
	}
	f := o.family(data, key[0])
	if f == nil {
		return record{}, false
	}
	i, found := f.find(data, key)
	if !found {
		return record{}, false
	}
	return f.sorted[i], true
}

// find returns the index of key in sorted, or the index at which to insert it.
func (f *family) find(data, key []byte) (int, bool) {
	return slices.BinarySearchFunc(f.sorted, key, func(r record, key []byte) int { return store.Compare(r.key(data), key) })
}

// sort moves the records written since the last read into f.sorted, where each replaces an earlier one with its key. A
// few are inserted one by one; many are sorted and merged. data is the encoded batch, which holds the keys.
func (f *family) sort(data []byte) {
	const few = 16
	if len(f.unsorted) > few {
		f.merge(data)
		return
	}
	for _, r := range f.unsorted {
		key := r.key(data)
		if n := len(f.sorted); n == 0 || store.Compare(f.sorted[n-1].key(data), key) < 0 {
			f.sorted = append(f.sorted, r)
			continue
		}
		if i, found := f.find(data, key); found {
			f.sorted[i] = r
		} else {
			f.sorted = slices.Insert(f.sorted, i, r)
		}
	}
	f.unsorted = f.unsorted[:0]
}

// merge sorts f.unsorted and merges it into f.sorted, from the back so that no second slice is needed. Of records with
// the same key, the last written stays. data is the encoded batch, which holds the keys.
func (f *family) merge(data []byte) {
	byKey := func(a, b record) int { return store.Compare(a.key(data), b.key(data)) }
	if !slices.IsSortedFunc(f.unsorted, byKey) {
		slices.SortStableFunc(f.unsorted, byKey)
	}
	n, m := len(f.sorted), len(f.unsorted)
	if n == 0 || byKey(f.sorted[n-1], f.unsorted[0]) < 0 {
		f.sorted = append(f.sorted, f.unsorted...)
	} else {
		f.sorted = slices.Grow(f.sorted, m)[:n+m]
		for at := n + m - 1; m > 0; at-- {
			// If the keys are equal, the unsorted record is the later one and goes behind, so that keepLatest keeps it.
			if n > 0 && byKey(f.sorted[n-1], f.unsorted[m-1]) > 0 {
				n--
				f.sorted[at] = f.sorted[n]
			} else {
				m--
				f.sorted[at] = f.unsorted[m]
			}
		}
	}
	f.unsorted = f.unsorted[:0]
	f.keepLatest(data, n)
}

// keepLatest removes all but the last record of each key. The records before the index from have distinct keys. They
// are not compared again, because a large deletion merges hundreds of times into one batch.
func (f *family) keepLatest(data []byte, from int) {
	at := from
	for _, r := range f.sorted[from:] {
		if at > 0 && store.Compare(f.sorted[at-1].key(data), r.key(data)) == 0 {
			at--
		}
		f.sorted[at] = r
		at++
	}
	f.sorted = f.sorted[:at]
}

// next returns the first group of the batch's records whose keys begin with a byte in [from, to], sorted, or nil if
// there is none. Records are grouped by that byte (a family). data is the encoded batch, which holds the keys.
func (o *overlay) next(data []byte, from, to int) *family {
	for _, f := range o.families {
		if f.within(from, to) {
			return o.family(data, f.first)
		}
	}
	return nil
}

// previous returns the last group of the batch's records whose keys begin with a byte in [from, to], sorted, or nil if
// there is none. Records are grouped by that byte (a family). data is the encoded batch, which holds the keys.
func (o *overlay) previous(data []byte, from, to int) *family {
	for _, f := range slices.Backward(o.families) {
		if f.within(from, to) {
			return o.family(data, f.first)
		}
	}
	return nil
}

// within reports whether the family has records, and its byte is in [from, to].
func (f *family) within(from, to int) bool {
	return from <= int(f.first) && int(f.first) <= to && len(f.unsorted)+len(f.sorted) > 0
}
