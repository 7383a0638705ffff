package dictionary

import (
	"bytes"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Trainer compresses the values that one goroutine writes, and trains dictionaries for them. A dictionary is text that
// many values have in common, to which S2 compression refers.
//
// It trains on the first values of each kind (key prefix), and again after many more. A new dictionary replaces the old
// one only if it is clearly better, so there are few. Values that do not get much smaller are not compressed.
type Trainer struct {
	kinds  map[string]*kindState
	packed []byte // scratch space
	check  []byte
	made   int
	values int // number of values so far
	// learning has the kinds that have samples.
	learning []*kindState
}

const (
	// A kind is learned from this many values of different keys.
	learnValues = 16
	// Only values of minValueBytes to maxValueBytes are compressed.
	minValueBytes = 64
	maxValueBytes = 64 << 10
	// A kind is learned again after learnAgain values, then after eight times as many each time, up to
	// maxLearnInterval.
	learnAgain       = 4 << 10
	maxLearnInterval = 4 << 20
	// maxKinds limits the number of kinds. All further prefixes share one kind.
	maxKinds = 256
	// maxLearning limits how many kinds collect samples at a time, and so the memory for samples. A kind that
	// still lacks samples after learnAgain values of all kinds may be evicted.
	maxLearning = 8
	// maxDicts is the number of dictionaries of a store. Beyond it none are made.
	maxDicts = 1024
)

// kindState is the training state of one kind of values.
type kindState struct {
	name   string
	dict   *Dict // nil if no dictionary saves enough
	values int   // number of values since the last dictionary was made or tried
	after  int   // number of values after which the kind is learned again
	// The values and hashes of keys to learn from, and the number of all values when that began.
	samples [][]byte
	keys    []uint64
	since   int
}

// NewTrainer returns a Trainer for a store that has these dictionaries. For each key prefix it compresses with the
// newest one.
func NewTrainer(have []*Dict) *Trainer {
	m := &Trainer{kinds: make(map[string]*kindState), made: len(have)}
	for _, d := range have {
		k := m.kinds[d.kind]
		if k == nil {
			k = &kindState{name: d.kind, after: learnAgain}
			m.kinds[d.kind] = k
		}
		if k.dict == nil || k.dict.number < d.number {
			k.dict = d
		}
	}
	return m
}

// kindSlashes is how many slashes the part of a key has that names the kind of its value, such as /registry/pods/.
const kindSlashes = 3

// kind returns the training state for the prefix of key up to its third slash, such as /registry/pods/, and creates it
// if it is new. Very long prefixes, and all beyond maxKinds, share the state of the empty prefix.
func (m *Trainer) kind(key []byte) *kindState {
	end := 0
	for range kindSlashes {
		next := bytes.IndexByte(key[end:], '/')
		if next < 0 {
			break
		}
		end += next + 1
	}
	if end > 255 {
		end = 0
	}
	if k := m.kinds[string(key[:end])]; k != nil {
		return k
	}
	name := string(key[:end])
	if len(m.kinds) >= maxKinds {
		if k := m.kinds[""]; k != nil {
			return k
		}
		name = ""
	}
	k := &kindState{name: name}
	m.kinds[name] = k
	return k
}

// Compress returns the compressed value and its dictionary. packed is nil if compression saves too little, and
// is valid until the next call. If made is true, the dictionary is new: the caller must store its record with
// the value, or start over with NewTrainer.
func (m *Trainer) Compress(key, value []byte) (packed []byte, d *Dict, made bool) {
	if len(value) < minValueBytes || len(value) > maxValueBytes {
		return nil, nil, false
	}
	m.values++
	k := m.kind(key)
	if k.values++; k.values > k.after {
		made = m.learn(k, key, value)
	}
	if k.dict == nil {
		return nil, nil, false
	}
	m.packed = k.dict.compress(m.packed, value)
	if len(m.packed) > len(value)/8*7 {
		return nil, k.dict, made
	}
	var sound bool
	if sound, m.check = k.dict.roundTrips(m.packed, value, m.check); !sound { // never store an unreadable value (D1)
		return nil, k.dict, made
	}
	return m.packed, k.dict, made
}

// learn takes value as a sample for the key prefix k, one for each key, and trains a dictionary when there are enough.
// It adopts it only if the samples take a fifth less space than before, and reports whether it has. At most maxLearning
// prefixes collect samples at a time.
func (m *Trainer) learn(k *kindState, key, value []byte) bool {
	if len(k.samples) == 0 {
		if len(m.learning) == maxLearning {
			if oldest := m.learning[0]; m.values-oldest.since > learnAgain {
				m.backOff(oldest)
			} else {
				return false
			}
		}
		m.learning = append(m.learning, k)
		k.since = m.values
	}
	hash := xxhash.Sum64(key)
	if slices.Contains(k.keys, hash) {
		return false
	}
	k.keys = append(k.keys, hash)
	k.samples = append(k.samples, bytes.Clone(value[:min(len(value), sampleBytes)]))
	if len(k.samples) < learnValues {
		return false
	}
	samples := k.samples
	m.backOff(k)
	if m.made >= maxDicts {
		return false
	}
	number := uint32(1)
	if k.dict != nil {
		number = k.dict.number + 1
	}
	d, err := newDict(k.name, number, commonText(samples))
	if err != nil { // there is too little common text
		return false
	}
	with, before := m.size(d, samples), m.size(k.dict, samples)
	if with > before/5*4 {
		return false
	}
	d.register()
	k.dict = d
	m.made++
	return true
}

// backOff stops sampling a kind until it has had many more values.
func (m *Trainer) backOff(k *kindState) {
	k.samples, k.keys, k.values = nil, nil, 0
	k.after = min(max(8*k.after, learnAgain), maxLearnInterval)
	m.learning = slices.DeleteFunc(m.learning, func(other *kindState) bool { return other == k })
}

// size returns how many bytes samples take when they are compressed with d, which may be nil.
func (m *Trainer) size(d *Dict, samples [][]byte) (n int) {
	for _, s := range samples {
		if d == nil {
			n += len(s)
			continue
		}
		m.packed = d.compress(m.packed, s)
		n += min(len(m.packed), len(s))
	}
	return n
}
