package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/feature/recovery/objstore"
)

// Line is the folder with the unbroken history of one cluster. Its files have levels: parts with the changes of a
// second, two levels merged from them, and bases with the whole state. A moment is a revision and index with its time.
type Line struct {
	ObjectStore objstore.Store // as it is; see Objects
	Folder      string         // "" if the bucket begins at the folder of the line
	Keys        *Keys          // nil without --encryption-key

	encrypted *encryptedStore // nil if the line is plain
}

// Lines returns the lines in an object store, ordered by name. The root of the store may itself be a line. It unwraps no
// key yet, so keys may be wrong or nil.
func Lines(ctx context.Context, b objstore.Store, keys *Keys) ([]Line, error) {
	entries, err := b.List(ctx, "", "")
	if err != nil {
		return nil, err
	}
	var lines []Line
	for _, e := range entries {
		if e.Folder && slices.Contains(folders[:], e.Name) {
			lines = []Line{{ObjectStore: b, Keys: keys}}
			break
		}
		if e.Folder && IsLine(e.Name) {
			lines = append(lines, Line{ObjectStore: b, Folder: e.Name, Keys: keys})
		}
	}
	for i := range lines {
		if err := lines[i].detectEncryption(ctx); err != nil {
			return nil, err
		}
	}
	return lines, nil
}

// Objects returns the store through which the line's files are read and written. It encrypts them if the line is encrypted.
func (l *Line) Objects() objstore.Store {
	if l.encrypted != nil {
		return l.encrypted
	}
	return l.ObjectStore
}

// Path returns the object name of a file.
func (l *Line) Path(f *File) string { return l.join(f.Name()) }

func (l *Line) join(name string) string {
	if l.Folder == "" {
		return name
	}
	return l.Folder + "/" + name
}

// Files returns the files of the line, level by level.
func (l *Line) Files(ctx context.Context) ([]File, error) {
	var files []File
	// A merge writes the new file before it removes the old ones. In the order of the levels, a list
	// that is made meanwhile has the one or the others.
	for level := Part; level <= Base; level++ {
		some, err := l.FilesAfter(ctx, level, File{})
		if err != nil {
			return nil, err
		}
		files = append(files, some...)
	}
	return files, nil
}

// FilesAfter returns the files of a level whose names come after that of a file; the zero File stands
// for the beginning. It costs much less than Files if few have come since.
func (l *Line) FilesAfter(ctx context.Context, level Level, last File) ([]File, error) {
	after := ""
	if last != (File{}) {
		after = strings.TrimPrefix(last.Name(), level.Folder()+"/")
	}
	entries, err := l.Objects().List(ctx, l.join(level.Folder()), after)
	if err != nil {
		return nil, fmt.Errorf("list the archive: %w", err)
	}
	var files []File
	for _, e := range entries {
		if f, ok := parseFile(level, e.Name, e.Size); ok && !e.Folder {
			files = append(files, f)
		}
	}
	return files, nil
}

// Open returns a Reader of a file, after checking that its head fits its name. The error is a FileError.
func (l *Line) Open(ctx context.Context, f *File) (*Reader, error) {
	r, err := NewReader(objstore.NewReader(ctx, l.Objects(), l.Path(f)))
	if err == nil && (r.Head.Level != f.Level || r.Head.After != f.After || r.Moments[len(r.Moments)-1].Point != f.Until) {
		err = fmt.Errorf("%w: its header does not match its name", ErrDamaged)
	}
	if errors.Is(err, ErrNotArchive) { // the name says that it was one
		err = fmt.Errorf("%w: its beginning is missing or wrong", ErrDamaged)
	}
	if errors.Is(err, errKeyObjectsLost) && l.Keys == nil {
		err = fmt.Errorf("%w; %w", ErrNoKey, err) // a member without a key must not take the line for a damaged plain one
	} else if errors.Is(err, errKeyObjectsLost) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err != nil {
		return nil, &FileError{*f, l.Path(f), err}
	}
	r.file, r.name = *f, l.Path(f)
	return r, nil
}

// OpenAll returns a Reader for each file.
func (l *Line) OpenAll(ctx context.Context, files []File) (readers []*Reader, err error) {
	readers = make([]*Reader, len(files))
	for i := range files {
		if readers[i], err = l.Open(ctx, &files[i]); err != nil {
			return nil, err
		}
	}
	return readers, nil
}

// FileError is a failure to read a file.
type FileError struct {
	File File
	Path string
	Err  error
}

func (e *FileError) Error() string { return e.Path + ": " + e.Err.Error() }
func (e *FileError) Unwrap() error { return e.Err }

// Unusable returns the file that an error is about, if reading it again would not help: the file is damaged, gone, or of a
// newer format. Any other failure says nothing about the file.
func Unusable(err error) (File, bool) {
	e, ok := errors.AsType[*FileError](err)
	if !ok || !errors.Is(e, ErrDamaged) && !errors.Is(e, ErrNewer) && !errors.Is(e, objstore.ErrNotFound) {
		return File{}, false
	}
	return e.File, true
}

// Without returns the files except some.
func Without(files []File, some ...File) []File {
	return slices.DeleteFunc(slices.Clone(files), func(f File) bool { return slices.Contains(some, f) })
}

// CheckFile reads a whole file and returns an error if it is not what was written, or was merged from files of two clusters.
func (l *Line) CheckFile(ctx context.Context, f *File) error {
	r, err := l.Open(ctx, f)
	if err != nil {
		return err
	}
	for r.Next() {
	}
	for i := 1; i < len(r.Moments) && r.Err() == nil; i++ {
		if err := checkTermOrder(r.Moments[i-1], r.Moments[i]); err != nil {
			return fmt.Errorf("%s: %w", l.Path(f), err)
		}
	}
	return r.Err()
}

// Newest returns the head and the last moment of the usable file that leads furthest. The error is ErrEmpty if there is none.
func (l *Line) Newest(ctx context.Context, files []File) (Head, Moment, error) {
	for _, f := range slices.Backward(sortedByEnd(files)) {
		r, err := l.Open(ctx, &f)
		if err == nil {
			return r.Head, r.Moments[len(r.Moments)-1], nil
		}
		if _, unusable := Unusable(err); !unusable {
			return Head{}, Moment{}, err
		}
	}
	return Head{}, Moment{}, ErrEmpty
}
