package mvcc

// This file predicts whether an answer fits the room for answers that are built in one pass.

// checkRoom returns ErrLarge for an answer that will probably exceed the room, because all that is built of it would be
// thrown away. size bytes of it are written, and expected is the result of estimateSize.
//
// Without a count of the keys, the interval's size on disk decides. An estimate that is too high costs a second pass,
// so that size is used only while large reads have all slots. Otherwise each of many such reads would fill the room in
// vain, and leave neither room nor a processor to smaller ones.
func (q *query) checkRoom(size, expected int) error {
	if q.await != nil || q.chunk != nil || size <= unreservedBytes {
		return nil
	}
	likely := float64(expected)
	if expected == 0 && q.form == formWhole && !q.needsSort() && q.store.scanSlots.full() {
		whole, err := q.estimateFromDisk(size)
		if err != nil {
			return err
		}
		likely = min(whole, float64(size)/float64(q.kvs)*float64(q.limit))
	}
	if likely > float64(q.room) {
		return ErrLarge
	}
	return nil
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
