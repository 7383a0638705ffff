package dictionary

import "encoding/binary"

const (
	// sampleBytes is how much of a value counts when a dictionary is made.
	sampleBytes = 16 << 10
	// textBytes is the maximum size of a dictionary's text.
	textBytes = 32 << 10
	// minSamples is how many samples must contain a text for it to enter a dictionary.
	minSamples = 3
	// window is the length of the texts that are compared, and minRun how long a common text must be.
	window = 8
	minRun = 16
)

// occurrences counts the samples that contain a text of window bytes. Two texts may collide in the hash table,
// but hardly all texts of a run.
type occurrences struct {
	samples uint8
	last    uint8 // the last sample in which it occurred, from 1 on
}

const hashBits = 18

func hashOf(b []byte) uint64 {
	return binary.LittleEndian.Uint64(b) * 0x9e3779b185ebca87 >> (64 - hashBits)
}

// commonText returns the text for a compression dictionary: the runs of bytes that at least minSamples of the samples
// contain, found by hashing every window of 8 bytes. A sample adds only what earlier ones have not. Repetitions within
// one stay, so that a value compresses to few long matches.
func commonText(samples [][]byte) []byte {
	table := make([]occurrences, 1<<hashBits)
	for i, s := range samples {
		for at := 0; at+window <= len(s); at++ {
			if p := &table[hashOf(s[at:])]; p.last != uint8(i+1) {
				p.last = uint8(i + 1)
				p.samples++
			}
		}
	}
	var text []byte
	var taken []uint64 // places of the texts that the current sample has added
	for _, s := range samples {
		runStart := 0 // begin of the current run
		endRun := func(at int) {
			// The windows in s[runStart:at+window-1] are common.
			if to := at + window - 1; at > runStart && to-runStart >= minRun && len(text)+to-runStart <= textBytes {
				text = append(text, s[runStart:to]...)
				for ; runStart < at; runStart++ {
					taken = append(taken, hashOf(s[runStart:]))
				}
			}
		}
		at := 0
		for ; at+window <= len(s); at++ {
			if table[hashOf(s[at:])].samples < minSamples {
				endRun(at)
				runStart = at + 1
			}
		}
		endRun(at)
		for _, place := range taken {
			table[place].samples = 0
		}
		taken = taken[:0]
	}
	return text
}
