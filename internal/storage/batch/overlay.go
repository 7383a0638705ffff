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

// family holds the records of one family. runs has the latest record of each key, in key order. No run is empty.
// unsorted has the records since the last read, in the order of writing.
type family struct {
	first    byte
	runs     [][]record
	unsorted []record
}

// runLength is the most records of a run, and so the most that one insertion moves.
const runLength = 256

// position is the place of a record in the runs of a family. Run -1 is before the first record, and run len(runs)
// after the last.
type position struct{ run, at int }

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
		f.runs, f.unsorted = f.runs[:0], f.unsorted[:0]
	}
}

// shrink frees the memory of an empty overlay, if it has become large.
func (o *overlay) shrink() {
	const retained = 1 << 16
	for _, f := range o.families {
		if max(cap(f.runs)*runLength, cap(f.unsorted)) > retained {
			f.runs, f.unsorted = nil, nil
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
	for _, r := range f.unsorted {
		f.insert(data, r)
	}
	f.unsorted = f.unsorted[:0]
	if len(f.runs) == 0 {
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
	p, found := f.find(data, key)
	if !found {
		return record{}, false
	}
	return f.runs[p.run][p.at], true
}

// find returns the position of the first record at or after key, and whether that record has the key.
func (f *family) find(data, key []byte) (p position, found bool) {
	order := func(r record, key []byte) int { return store.Compare(r.key(data), key) }
	orderOfLast := func(run []record, key []byte) int { return order(run[len(run)-1], key) }
	last := len(f.runs) - 1
	if last < 0 || orderOfLast(f.runs[last], key) < 0 { // most commands write in key order
		return position{run: len(f.runs)}, false
	}
	p.run, _ = slices.BinarySearchFunc(f.runs[:last], key, orderOfLast)
	p.at, found = slices.BinarySearchFunc(f.runs[p.run], key, order)
	return p, found
}

// insert puts r into the runs, where it replaces an earlier record with its key.
func (f *family) insert(data []byte, r record) {
	p, found := f.find(data, r.key(data))
	switch last := len(f.runs) - 1; {
	case found:
		f.runs[p.run][p.at] = r
		return
	case p.run > last && last >= 0 && len(f.runs[last]) < runLength:
		p = position{last, len(f.runs[last])}
	case p.run > last:
		f.addRun(p.run, nil)
	case len(f.runs[p.run]) == runLength:
		const half = runLength / 2
		f.addRun(p.run+1, f.runs[p.run][half:])
		f.runs[p.run] = f.runs[p.run][:half]
		if p.at > half {
			p = position{p.run + 1, p.at - half}
		}
	}
	f.runs[p.run] = slices.Insert(f.runs[p.run], p.at, r)
}

// addRun inserts a copy of records as run i. It uses the memory of a run that clear has left, if there is one.
func (f *family) addRun(i int, records []record) {
	n := len(f.runs)
	f.runs = slices.Grow(f.runs, 1)[:n+1]
	run := append(slices.Grow(f.runs[n][:0], runLength), records...)
	copy(f.runs[i+1:], f.runs[i:n])
	f.runs[i] = run
}

// after returns the position that follows p.
func (f *family) after(p position) position {
	if p.at++; p.at < len(f.runs[p.run]) {
		return p
	}
	return position{run: p.run + 1}
}

// before returns the position that precedes p.
func (f *family) before(p position) position {
	switch {
	case p.at > 0:
		return position{p.run, p.at - 1}
	case p.run > 0:
		return position{p.run - 1, len(f.runs[p.run-1]) - 1}
	}
	return position{run: -1}
}

// last returns the position of the last record.
func (f *family) last() position { return f.before(position{run: len(f.runs)}) }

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
	return from <= int(f.first) && int(f.first) <= to && len(f.unsorted)+len(f.runs) > 0
}
