package mvcc

// This file predicts whether an answer fits the room for answers that are built in one pass.

// checkRoom returns ErrLarge for an answer that will probably exceed the room, because all that is built of it would be
// thrown away. size bytes of it are written, and expected is the result of estimateSize.
//
// Without a count of the keys, the prediction has a cost, and one that is too high costs a second pass. So it is made
// only while large reads have all slots. Otherwise each of many such reads would fill the room in vain, and leave
// neither room nor a processor to smaller ones.
func (q *query) checkRoom(size, expected int) (err error) {
	if q.await != nil || q.chunk != nil || size <= unreservedBytes {
		return nil
	}
	likely := float64(expected)
	if expected == 0 && q.form == formWhole && !q.filters && !q.needsSort() && q.store.scanSlots.full() {
		if likely, err = q.estimateUncounted(size); err != nil {
			return err
		}
	}
	if likely > float64(q.room) {
		return ErrLarge
	}
	return nil
}

// estimateUncounted predicts the length of an answer, of which size bytes are written, well enough to compare it with
// the room. The size on disk is the last choice, because it includes old versions. Those must not make a read of few
// keys queue behind the large ones.
func (q *query) estimateUncounted(size int) (_ float64, err error) {
	if page := float64(size) / float64(q.kvs) * float64(q.limit); page <= float64(q.room) {
		return page, nil
	}
	if q.sample == nil {
		if q.sample, err = q.sampleRows(); err != nil {
			return 0, err
		}
	}
	if q.sample.bytes > q.room || q.sample.steps < freeSteps {
		return float64(q.sample.bytes), nil
	}
	return q.estimateFromDisk(size)
}

// rowSample describes some rows of an answer.
type rowSample struct {
	bytes int64 // their stored length
	steps int   // one for each row, and one for each KiB of its key
}

// sampleRows looks at the first keys of the interval, until their rows exceed the room or would need a slot. It fetches
// no values. It leaves out keys that are deleted or have changed since q's revision, and gives up after freeSteps of
// those. So its own work needs no slot.
//
// Its iterator may see a later state of the store than q's. That is safe, because the result decides only how the
// answer is built.
func (q *query) sampleRows() (*rowSample, error) {
	it, err := openVersions(q.store.db, q.r.Interval)
	if err != nil {
		return nil, err
	}
	newest, sample, skipped := storeCursor{it}, new(rowSample), 0
	for ok := newest.First(); ok; ok = newest.NextPrefix() {
		steps := 1 + len(newest.Key())>>10
		_, mod, _ := splitVersionKey(newest.Key()) // q's scan reports a malformed key
		if n := newest.ValueLen(); n == tombstoneLen || mod > q.scan.rev {
			skipped += steps
		} else {
			sample.steps += steps
			sample.bytes += int64(n)
		}
		if sample.bytes > q.room || max(sample.steps, skipped) >= freeSteps {
			break
		}
	}
	return sample, closeVersions(it) // Close returns the error of a failed step
}

// estimateFromDisk predicts the length of an answer with the whole interval, of which size bytes are written. The disk
// also has old versions. Their share is taken from the part of the interval that the scan has passed. So the scan must
// be on a key, which it is not while a sorted answer is written.
func (q *query) estimateFromDisk(size int) (float64, error) {
	lower, upper := bounds(q.r.Interval)
	whole, err := q.store.diskUsage(lower, upper)
	if err != nil {
		return 0, err
	}
	if q.backward {
		lower = q.scan.prefix
	} else {
		upper = q.scan.prefix
	}
	passed, err := q.store.diskUsage(lower, upper)
	return float64(whole) * float64(size) / max(float64(passed), float64(size)), err
}
