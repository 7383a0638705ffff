package store

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/codec"
)

// Get returns a copy of the value of a key in a store, a snapshot or a batch. found is false if there is none, and
// after an error. doing describes the read for errors.
func Get(r Reader, key []byte, doing string) (value []byte, found bool, err error) {
	value, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, WrapRead(doing, err)
	}
	defer closer.Close()
	return bytes.Clone(value), true, nil
}

// Walk calls visit with each record within the bounds of o, in order. key and value are valid during the call. An
// error of visit ends the walk and is returned as it is. doing describes the read for other errors.
func Walk(r Reader, o *pebble.IterOptions, doing string, visit func(key, value []byte) error) error {
	it, err := r.NewIter(o)
	if err != nil {
		return WrapRead(doing, err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return WrapRead(doing, err)
		}
		if err := visit(it.Key(), value); err != nil {
			return err
		}
	}
	return WrapRead(doing, it.Error())
}

// CheckRecord returns nil if r, which came from codec.Open, has read exactly the fields of its record. Otherwise the
// error is ErrNewer, or a *Corruption with the text damaged.
func CheckRecord(r *codec.Reader, damaged string) error {
	switch {
	case r.Newer:
		return ErrNewer
	case !r.Done():
		return corrupted("%s", damaged)
	}
	return nil
}

// Commit commits b without a sync. Pebble reports a fatal failure by a panic on this goroutine, which Commit turns into an error.
func Commit(b *pebble.Batch) (err error) {
	defer Recover(&err)
	return b.Commit(pebble.NoSync)
}
