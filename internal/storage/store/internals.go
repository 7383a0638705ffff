package store

import (
	"runtime"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// This file has all that relies on what Pebble does not promise: the names of its functions, the locks that its
// goroutines hold, its methods for tests, and the texts of its errors. An update of Pebble can change these without an
// error of the compiler. So each function here has a test in internals_test.go that fails then.

// callers returns the names of the functions on the stack of this goroutine, the outermost last.
func callers() (names []string) {
	pcs := make([]uintptr, 256)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(0, pcs)])
	for more := true; more; {
		var frame runtime.Frame
		if frame, more = frames.Next(); frame.Function != "" && frame.Function != "runtime.goexit" {
			names = append(names, frame.Function)
		}
	}
	return names
}

// onPebbleGoroutine reports whether Pebble started the current goroutine. Its outermost function is
// then one of Pebble's.
func onPebbleGoroutine() bool {
	names := callers()
	return strings.HasPrefix(names[len(names)-1], "github.com/cockroachdb/pebble/")
}

// calledByRewriter reports whether Pebble's blob file rewriter is among the callers. It reads through the same open
// file as all other readers, so nothing else tells it from them.
func calledByRewriter() bool {
	for _, name := range callers() {
		if strings.Contains(name, "blob.(*FileRewriter).") {
			return true
		}
	}
	return false
}

// blockRewriter blocks the goroutine of Pebble's blob file rewriter for ever. That goroutine cannot be ended: one of
// its deferred calls panics unless the copy was completed. It holds no lock while it copies, so the member can report
// the failure and stop.
func blockRewriter() { select {} }

// awaitCleaner waits until Pebble has removed the files that it has found obsolete so far.
func (db *DB) awaitCleaner() { db.engine.TestOnlyWaitForCleaning() }

// newPassiveScheduler returns Pebble's scheduler of merges without its goroutine. TestMergeScheduler is its test.
func newPassiveScheduler() pebble.CompactionScheduler {
	return pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
}

// fileList describes the files of the store at one moment. Pebble's public methods do not tell which table refers to
// how much of which blob file.
type fileList struct {
	blobs  map[uint64]blobFile // by the ids with which tables refer to them
	tables []tableReferences
}

// blobFile describes a blob file. The sizes of values are those before compression.
type blobFile struct {
	number     uint64 // in its name; it differs from the id once the file has been shrunk
	bytes      uint64
	values     uint64
	referenced uint64 // the part of values to which tables refer
}

// tableReferences says which values in blob files a table refers to.
type tableReferences struct {
	number     uint64
	depth      int // how many blob files may have values of one key range
	references []blobReference
}

type blobReference struct{ id, values uint64 }

// withFiles calls visit with the current files, none of which is removed meanwhile.
func (db *DB) withFiles(visit func(fileList)) error {
	for {
		version := db.engine.DebugCurrentVersion()
		it, err := db.NewIter(nil)
		if err != nil {
			return WrapRead("list the files of the store", err)
		}
		// An iterator holds the version that was current when it was opened. That is ours if it is still current.
		if version != db.engine.DebugCurrentVersion() {
			_ = it.Close() // it has read nothing, so it has no error
			continue
		}
		list := fileList{blobs: make(map[uint64]blobFile)}
		for f := range version.BlobFiles.All() {
			id, file := uint64(f.FileID), f.Physical
			list.blobs[id] = blobFile{number: uint64(file.FileNum), bytes: file.Size, values: file.ValueSize}
		}
		for _, level := range version.Levels {
			for t := range level.All() {
				table := tableReferences{number: uint64(t.TableNum), depth: int(t.BlobReferenceDepth)}
				for _, r := range t.BlobReferences {
					table.references = append(table.references, blobReference{uint64(r.FileID), r.ValueSize})
				}
				list.addTable(table)
			}
		}
		visit(list)
		_ = it.Close()
		return nil
	}
}

func (l *fileList) addTable(table tableReferences) {
	l.tables = append(l.tables, table)
	for _, r := range table.references {
		if file, known := l.blobs[r.id]; known {
			file.referenced += r.values
			l.blobs[r.id] = file
		}
	}
}

// isLocked reports whether an error of pebble.Open means that this or another process has the store open.
func isLocked(err error) bool {
	text := err.Error()
	return strings.Contains(text, "lock held by current process") ||
		strings.Contains(text, "resource temporarily unavailable")
}

// isUnknownFormat reports whether an error of pebble.Peek means that a later Pebble has written the store.
func isUnknownFormat(err error) bool {
	return strings.Contains(err.Error(), "unknown format major version")
}

// blockOffset returns the offset in Pebble's message "block <offset>/<length>: … checksum mismatch", or -1.
func blockOffset(err error) int64 {
	if err == nil {
		return -1
	}
	_, rest, _ := strings.Cut(err.Error(), "block ")
	digits, _, ok := strings.Cut(rest, "/")
	offset, err := strconv.ParseInt(digits, 10, 64)
	if !ok || err != nil {
		return -1
	}
	return offset
}
