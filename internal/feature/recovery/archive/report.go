package archive

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"holdfast/internal/lib/ident"
)

// Report is what a member knows of the archive of its cluster.
type Report struct {
	Location string
	Line     string // its folder; empty while none is known
	Writing  bool   // this member writes the archive
	Revision ident.Revision
	Time     time.Time // of the last state in the archive
	// Since when this member cannot use the archive, and why. They are zero while it can.
	FailingSince time.Time
	Failure      string
}

// Trial is the result of a test restore, which is compared with the store and then discarded.
type Trial struct {
	Time     time.Time // when it has ended
	Revision ident.Revision
	Took     time.Duration
	Failure  string // empty if the archive had the same as the store
}

// trialFolder is the folder of their results. A name has time, revision and duration, and the object the failure.
const trialFolder = "trials"

var trialName = regexp.MustCompile(`^([0-9a-f]{16})-([0-9a-f]{16})-([0-9a-f]{16})$`)

// WriteTrial writes the result of a trial into the line (the cluster's folder), and removes older ones.
func (l *Line) WriteTrial(ctx context.Context, t Trial) error {
	old, err := l.Objects().List(ctx, l.join(trialFolder), "")
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%016x-%016x-%016x", t.Time.UnixNano(), uint64(t.Revision), int64(t.Took))
	if err := l.Objects().Put(ctx, l.join(trialFolder)+"/"+name, []byte(t.Failure)); err != nil {
		return err
	}
	for _, e := range old {
		if err := l.Objects().Remove(ctx, l.join(trialFolder)+"/"+e.Name); err != nil {
			return err
		}
	}
	return nil
}

// LastTrial returns the result of the last trial. ok is false if there was none. A damaged result is an error that is Unusable.
func (l *Line) LastTrial(ctx context.Context) (t Trial, ok bool, err error) {
	entries, err := l.Objects().List(ctx, l.join(trialFolder), "")
	if err != nil {
		return t, false, err
	}
	for i := len(entries) - 1; i >= 0; i-- {
		m := trialName.FindStringSubmatch(entries[i].Name)
		if m == nil {
			continue
		}
		n := parseHex(m[1:4])
		path := l.join(trialFolder) + "/" + entries[i].Name
		text, err := l.Objects().Read(ctx, path, 0, maxFailure)
		if err != nil {
			return t, false, &FileError{Path: path, Err: err}
		}
		return Trial{time.Unix(0, int64(n[0])), ident.Revision(n[1]), time.Duration(n[2]), string(text)}, true, nil
	}
	return t, false, nil
}

// maxFailure bounds the text of a failure that is read back.
const maxFailure = 4 << 10
