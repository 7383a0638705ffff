package archive

import (
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/lazy"
)

// RestoreTest is the result of reading a state from the archive and comparing it with the store.
type RestoreTest struct {
	Time     time.Time // when it has ended
	Revision ident.Revision
	Took     time.Duration
	Failure  string // empty if the archive had the same as the store
}

// restoreTestFolder is the folder of their results. A name has time, revision and duration, and the object the failure.
const restoreTestFolder = "trials"

var restoreTestName = lazy.Regexp(`^([0-9a-f]{16})-([0-9a-f]{16})-([0-9a-f]{16})$`)

// WriteRestoreTest writes the result of a restore test into the timeline, and removes older ones.
func (tl *Timeline) WriteRestoreTest(ctx context.Context, t RestoreTest) error {
	old, err := tl.Objects().List(ctx, tl.join(restoreTestFolder), "")
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%016x-%016x-%016x", t.Time.UnixNano(), uint64(t.Revision), int64(t.Took))
	if err := tl.Objects().Put(ctx, tl.join(restoreTestFolder)+"/"+name, []byte(t.Failure)); err != nil {
		return err
	}
	for _, e := range old {
		if err := tl.Objects().Remove(ctx, tl.join(restoreTestFolder)+"/"+e.Name); err != nil {
			return err
		}
	}
	return nil
}

// LastRestoreTest returns the result of the last restore test. Its object is named time-revision-duration, and holds the text of
// the failure, if any. ok is false if there was no test. For a damaged result IsUnusable holds.
func (tl *Timeline) LastRestoreTest(ctx context.Context) (t RestoreTest, ok bool, err error) {
	entries, err := tl.Objects().List(ctx, tl.join(restoreTestFolder), "")
	if err != nil {
		return t, false, err
	}
	for _, e := range slices.Backward(entries) {
		match := restoreTestName().FindStringSubmatch(e.Name)
		if match == nil {
			continue
		}
		numbers := parseHex(match[1:4])
		path := tl.join(restoreTestFolder) + "/" + e.Name
		text, err := tl.Objects().Read(ctx, path, 0, maxFailure)
		if err != nil {
			return t, false, &FileError{Path: path, Err: err}
		}
		return RestoreTest{time.Unix(0, int64(numbers[0])), ident.Revision(numbers[1]), time.Duration(numbers[2]), string(text)}, true, nil
	}
	return t, false, nil
}

// maxFailure bounds the text of a failure that is read back.
const maxFailure = 4 << 10
