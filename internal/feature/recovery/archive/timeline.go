package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"holdfast/internal/feature/recovery/objstore"
)

// Timeline is the folder with the unbroken history of one cluster: its base backups and segments.
type Timeline struct {
	ObjectStore objstore.Store // as it is; see Objects
	Folder      string         // "" if the bucket begins at the folder of the timeline
	Keys        *Keys          // nil without --encryption-key
	ReadAhead   int64          // bytes of memory that OpenAll may use to save requests

	encrypted *encryptedStore // nil if the timeline is plain
	listed    *listing        // if not nil, NeededFiles and LastProgress answer from it; see Summary.AsListed
}

// Timelines returns the timelines in an object store, ordered by name. The root of the store may itself be a timeline. It unwraps no
// key yet, so keys may be wrong or nil.
func Timelines(ctx context.Context, objects objstore.Store, keys *Keys) ([]Timeline, error) {
	entries, err := objects.List(ctx, "", "")
	if err != nil {
		return nil, err
	}
	var timelines []Timeline
	for _, e := range entries {
		if e.Folder && slices.Contains(folders[:], e.Name) {
			timelines = []Timeline{{ObjectStore: objects, Keys: keys}}
			break
		}
		if e.Folder && IsTimeline(e.Name) {
			timelines = append(timelines, Timeline{ObjectStore: objects, Folder: e.Name, Keys: keys})
		}
	}
	for i := range timelines {
		if err := timelines[i].detectEncryption(ctx); err != nil {
			return nil, err
		}
	}
	return timelines, nil
}

// Objects returns the store through which the timeline's files are read and written. It encrypts them if the timeline is encrypted.
func (tl *Timeline) Objects() objstore.Store {
	if tl.encrypted != nil {
		return tl.encrypted
	}
	return tl.ObjectStore
}

// Path returns the object name of a file.
func (tl *Timeline) Path(f *File) string { return tl.join(f.Name()) }

func (tl *Timeline) join(name string) string {
	if tl.Folder == "" {
		return name
	}
	return tl.Folder + "/" + name
}

// Open returns a Reader of a file, after checking that its header fits its name. The error is a FileError.
func (tl *Timeline) Open(ctx context.Context, f *File) (*Reader, error) {
	if f.Level == HourlySegment {
		return tl.open(ctx, f, hourlyHeadBytes, 0)
	}
	return tl.open(ctx, f, 0, 0)
}

// hourlyHeadBytes is enough for the header and the restore points of an hourly segment.
const hourlyHeadBytes = FanIn * FanIn * 16

// matches reports whether the header and the restore points are those that the name of a file promises.
func (r *Reader) matches(f *File) bool {
	if f.Times.known() && f.Times != TimeRangeOf(r.RestorePoints) {
		return false
	}
	return r.Header.Level == f.Level && r.Header.Start == f.Start && r.LastPoint().Position == f.End
}

// open is Open for a caller who expects to read so many bytes; see objstore.Reader.Expect.
func (tl *Timeline) open(ctx context.Context, f *File, expected, buffer int64) (*Reader, error) {
	content := objstore.NewReader(ctx, tl.Objects(), tl.Path(f))
	content.Expect(expected, buffer)
	r, err := NewReader(content)
	if err == nil && !r.matches(f) {
		err = fmt.Errorf("%w: its header does not match its name", ErrDamaged)
	}
	if errors.Is(err, errKeyObjectsLost) && tl.Keys == nil {
		err = fmt.Errorf("%w; %w", ErrNoKey, err) // a member without a key must not take the timeline for a damaged plain one
	} else if errors.Is(err, errKeyObjectsLost) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err != nil {
		return nil, &FileError{*f, tl.Path(f), err}
	}
	r.file, r.name = *f, tl.Path(f)
	return r, nil
}

// ParallelReads is how many files one request reads at a time.
const ParallelReads = 8

// InParallel returns the results of read for all items, with ParallelReads at a time. The error is that of the first item.
func InParallel[T, R any](items []T, read func(*T) (R, error)) ([]R, error) {
	results, failures := make([]R, len(items)), make([]error, len(items))
	group, failed := errgroup.WithContext(context.Background())
	group.SetLimit(ParallelReads)
	for i := 0; i < len(items) && failed.Err() == nil; i++ {
		group.Go(func() error {
			results[i], failures[i] = read(&items[i])
			return failures[i]
		})
	}
	_ = group.Wait() // failures has the errors
	return results, cmp.Or(failures...)
}

// OpenAll returns a Reader for each file, for a caller who reads all their rows.
func (tl *Timeline) OpenAll(ctx context.Context, files []File) ([]*Reader, error) {
	// The files are read side by side, so they share ReadAhead in proportion to their sizes.
	share := float64(tl.ReadAhead) / float64(max(TotalSize(files), 1))
	return InParallel(files, func(f *File) (*Reader, error) {
		return tl.open(ctx, f, f.Size, int64(share*float64(f.Size)))
	})
}

// FileError is a failure to read a file.
type FileError struct {
	File File
	Path string
	Err  error
}

func (e *FileError) Error() string { return e.Path + ": " + e.Err.Error() }
func (e *FileError) Unwrap() error { return e.Err }

// UnusableFile returns the file that an error is about, if reading it again would not help: the file is damaged, gone, or of a
// newer format. Any other failure says nothing about the file.
func UnusableFile(err error) (File, bool) {
	e, ok := errors.AsType[*FileError](err)
	if !ok || !isDamage(e) && !errors.Is(e, objstore.ErrNotFound) {
		return File{}, false
	}
	return e.File, true
}

// IsUnusable reports whether an error is about a file that is damaged, gone, or of a newer format.
func IsUnusable(err error) bool {
	_, unusable := UnusableFile(err)
	return unusable
}

// IgnoreUnusable returns err, or nil if it is about an unusable file.
func IgnoreUnusable(err error) error {
	if IsUnusable(err) {
		return nil
	}
	return err
}

// Without returns the files except some.
func Without(files []File, some ...File) []File {
	return slices.DeleteFunc(slices.Clone(files), func(f File) bool { return slices.Contains(some, f) })
}

// CheckFile reads a whole file and returns an error if it is not what was written, or was merged from files of two clusters.
func (tl *Timeline) CheckFile(ctx context.Context, f *File) error {
	r, err := tl.Open(ctx, f)
	if err != nil {
		return err
	}
	for r.Next() {
	}
	for i := 1; i < len(r.RestorePoints) && r.Err() == nil; i++ {
		if err := checkTermOrder(r.RestorePoints[i-1], r.RestorePoints[i]); err != nil {
			return fmt.Errorf("%s: %w", tl.Path(f), err)
		}
	}
	return r.Err()
}

// Newest returns the header and the last restore point of the usable file that leads furthest. The error is ErrEmpty if there is none.
func (tl *Timeline) Newest(ctx context.Context, files []File) (Header, RestorePoint, error) {
	for _, f := range slices.Backward(sortedByEnd(files)) {
		if r, err := tl.Open(ctx, &f); err == nil {
			return r.Header, r.LastPoint(), nil
		} else if !IsUnusable(err) {
			return Header{}, RestorePoint{}, err
		}
	}
	return Header{}, RestorePoint{}, ErrEmpty
}
