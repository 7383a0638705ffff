package store

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble v2.1.7 lacks its commit 733628513. If Iterator.NextPrefix cannot read a block within a range deletion of the
// same table, it skips that table's records up to the end of the range, and returns a later record without an error.
// This file can go when Pebble has the fix. TestNextPrefixWithFailedReads tells when.

// failedReads counts the reads of tables that have failed or found damage. All stores of the process share it, because
// an iterator does not tell its store. The failure of another reader only costs a seek.
var failedReads atomic.Uint64

// NextPrefix is it.NextPrefix, but never skips records after a failed read. The iterator must be valid.
func NextPrefix(it *pebble.Iterator) bool {
	var buffer [256]byte // keeps usual keys off the heap
	from := append(buffer[:0], it.Key()...)
	before := failedReads.Load()
	valid := it.NextPrefix()
	if failedReads.Load() == before || !valid && it.Error() != nil {
		return valid
	}
	// A seek positions the iterator anew in every table. It either reads the block after all, or reports the error.
	key := slices.Clone(from)
	return it.SeekGE(Comparer.ImmediateSuccessor(nil, key[:Split(key)]))
}

// openCounting opens a file for Pebble. If it is a table, its failed reads are counted.
func (g *guardedFS) openCounting(name string, opts []vfs.OpenOption) (vfs.File, error) {
	f, err := g.FS.Open(name, opts...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return countingTable{f}, nil
}

// countingTable is a table whose failed reads are added to failedReads.
type countingTable struct{ vfs.File }

// ReadAt implements vfs.File.
func (f countingTable) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	if err != nil {
		failedReads.Add(1)
	}
	return n, err
}
