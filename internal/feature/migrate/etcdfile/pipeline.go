package etcdfile

import (
	"cmp"
	"fmt"

	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// The changes that writeConcurrently passes on at a time. A few such groups may wait.
const (
	besideChanges = 512
	besideBytes   = 1 << 20
	besideGroups  = 4
)

// writeConcurrently calls read, and on another goroutine write for each change that read adds, so that the work
// is shared by two processors. When it returns, write is not called any more. read stays on this goroutine,
// because a damaged file may make it panic, and File.recoverDamage recovers that.
func writeConcurrently(write func(mvcc.Change) error, read func(add func(mvcc.Change) error) error) (err error) {
	groups, ended := make(chan []mvcc.Change, besideGroups), make(chan struct{})
	var failed error
	go func() {
		defer close(ended)
		defer func() {
			if e := store.Recovered(recover()); e != nil {
				failed = e
			}
		}()
		for group := range groups {
			for _, c := range group {
				if err := write(c); err != nil {
					failed = fmt.Errorf("%w: %w", ErrNotSnapshot, err)
					return
				}
			}
		}
	}()
	var group []mvcc.Change
	bytes := 0
	pass := func() error {
		select {
		case groups <- group:
			group, bytes = make([]mvcc.Change, 0, besideChanges), 0
			return nil
		case <-ended:
			return failed
		}
	}
	defer func() {
		close(groups)
		<-ended
		err = cmp.Or(err, failed)
	}()
	err = read(func(c mvcc.Change) error {
		group = append(group, c)
		if bytes += len(c.Key) + len(c.Row.Encoded); len(group) < besideChanges && bytes < besideBytes {
			return nil
		}
		return pass()
	})
	if err != nil {
		return err
	}
	return pass()
}
