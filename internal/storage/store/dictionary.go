package store

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/storage/dictionary"
)

// dictionaryKeys is the common prefix of the keys of all dictionaries. Its last byte is not 0, so that
// further records may follow.
var dictionaryKeys = append([]byte{FamilyMeta}, "dictionary/"...)

// DictionaryKey returns the key of the dictionary with this id. A dictionary is common text with which values (rows)
// are compressed, so its record is written in the batch of the first such row at the latest, and never changes. Only a
// purge deletes it.
func DictionaryKey(id uint64) []byte {
	b := binary.BigEndian.AppendUint64(bytes.Clone(dictionaryKeys), id)
	return append(b, 0)
}

// IsDictionary reports whether a key is that of a dictionary.
func IsDictionary(key []byte) bool { return bytes.HasPrefix(key, dictionaryKeys) }

// Dictionaries reads the compression dictionaries of a store, and registers them with package dictionary, so that
// compressed values can be read. The key of each ends in its 8-byte id and a zero byte.
func Dictionaries(r Reader) (all []*dictionary.Dict, err error) {
	upper := bytes.Clone(dictionaryKeys)
	upper[len(upper)-1]++
	bounds := &pebble.IterOptions{LowerBound: append(bytes.Clone(dictionaryKeys), 0), UpperBound: append(upper, 0)}
	err = Walk(r, bounds, "read the dictionaries", func(key, value []byte) error {
		id := key[len(dictionaryKeys):]
		if len(id) != 8+1 {
			return corrupted("the key of a dictionary has no id")
		}
		d, err := dictionary.Add(binary.BigEndian.Uint64(id), value)
		if errors.Is(err, dictionary.ErrNewer) {
			return errors.Join(ErrNewer, err)
		}
		if err != nil {
			return &Corruption{Offset: -1, Err: err}
		}
		all = append(all, d)
		return nil
	})
	return all, err
}
