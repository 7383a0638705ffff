package wiring

import (
	"errors"
	"fmt"
	"holdfast/internal/config"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
	"holdfast/internal/storage/wal"
	"os"
	"strings"
	"syscall"
	"testing"
)

var advise = Adviser{Config: &config.Config{}}.Advise

func withAdvice(err error) error { return advise(new(Core).withAdvice(err)) }

// If a member of a cluster cannot open its store, the advice is to replace the member. With an
// empty directory or old data it would have forgotten what it acknowledged.
func TestAdvise(t *testing.T) {
	cause := errors.New("the store is damaged")
	err := withAdvice(cause)
	if !errors.Is(err, cause) || !strings.Contains(err.Error(), "holdfast member replace") || strings.Contains(err.Error(), "empty data directory") {
		t.Errorf("the advice is: %v", err)
	}
}

// TestAdviseAboutTheSystem checks that the advice is never to give up intact data if only the disk
// is full or the files belong to another user.
func TestAdviseAboutTheSystem(t *testing.T) {
	for errno, want := range map[syscall.Errno]string{
		syscall.ENOSPC: "free on that disk", syscall.EDQUOT: "free within that quota",
		syscall.EACCES: "user", syscall.EMFILE: "limit",
	} {
		err := withAdvice(fmt.Errorf("open the store d/store-1: %w", &os.PathError{Op: "open", Path: "d/store-1/LOCK", Err: errno}))
		err = new(Core).explainFullDisk(err) // as Open does
		if !errors.Is(err, errno) || strings.Contains(err.Error(), "replace") || strings.Contains(err.Error(), "backup") || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: the advice is: %v", errno, err)
		}
	}
}

// Files of a newer release are intact, so the advice must not be to give them up.
func TestAdviseAboutNewerFiles(t *testing.T) {
	for _, cause := range []error{store.ErrNewer, wal.ErrNewerFormat} {
		text := withAdvice(fmt.Errorf("open: %w", cause)).Error()
		if strings.Contains(text, "replace") || strings.Contains(text, "backup") || !strings.Contains(text, "nothing is damaged") {
			t.Errorf("the advice is: %s", text)
		}
	}
}

// Only lost files get remedies. The other members may have no quorum, so the advice also leads to their status.
func TestAdviseOnDirectory(t *testing.T) {
	for cause, lost := range map[error]bool{
		datadir.ErrUnpaired: true, &datadir.Corruption{}: true, datadir.ErrAmbiguous: false, datadir.ErrLocked: false,
	} {
		text := advise(new(Core).adviseOnDirectory(cause)).Error()
		if strings.Contains(text, "holdfast restore") != lost || strings.Contains(text, "holdfast status") != lost {
			t.Errorf("the advice is: %s", text)
		}
	}
}
