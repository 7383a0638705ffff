package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/ident"
)

// KeyRange selects rows by key: a single key, or those in [First, End).
type KeyRange struct {
	First, End []byte
	Single     bool // First alone; End is not used
}

func (k *KeyRange) before(key []byte) bool { return bytes.Compare(key, k.First) < 0 }

func (k *KeyRange) contains(key []byte) bool {
	if k.Single {
		return bytes.Equal(key, k.First)
	}
	return !k.before(key) && bytes.Compare(key, k.End) < 0
}

// footerReadBytes is how much of the end of a file is read first. For most files it is the index and the filter.
const footerReadBytes = 16 << 10

// Section returns a Reader of the rows of some keys. It reads little more than these. whole is the first
// revision from which on the file has every version; it is 0 if it has all since its beginning.
func (l *Line) Section(ctx context.Context, f *File, keys KeyRange) (r *Reader, whole ident.Revision, err error) {
	r, t, err := l.section(ctx, f, keys)
	if err != nil {
		if _, named := errors.AsType[*FileError](err); !named {
			err = &FileError{*f, l.Path(f), err}
		}
		return nil, 0, err
	}
	r.file, r.name = *f, l.Path(f)
	return r, t.completeFrom, nil
}

// section uses the footer, the Bloom filter and the index of a file to read only the blocks that may hold the
// keys. A file without a footer is read whole.
func (l *Line) section(ctx context.Context, f *File, keys KeyRange) (*Reader, footer, error) {
	path := l.Path(f)
	from := max(f.Size-footerReadBytes, 0)
	end, err := l.Objects().Read(ctx, path, from, int(f.Size-from))
	if err != nil {
		return nil, footer{}, err
	}
	t, ok := decodeFooter(end)
	if !ok || t.length != uint64(f.Size) { // it is of version 1, or Open says what it is
		r, err := l.Open(ctx, f)
		if err != nil {
			return nil, t, err
		}
		r.keys = &keys
		return r, footer{completeFrom: completeFrom(&r.Head, r.Moments)}, nil
	}
	read := func(at, until uint64) ([]byte, error) {
		if at >= uint64(from) {
			return end[at-uint64(from) : until-uint64(from)], nil
		}
		if until-at > maxBlock {
			return nil, errIndex
		}
		b, err := l.Objects().Read(ctx, path, int64(at), int(until-at))
		if err == nil && uint64(len(b)) != until-at {
			err = errIndex
		}
		return b, err
	}
	none := &Reader{Head: Head{format: version}, done: true}
	if lines := (t.length - footerLen - t.filter - 4) / filterBlockLen; keys.Single && lines > 0 {
		hash := xxhash.Sum64(keys.First)
		at := t.filter + 4 + filterBlockOf(hash, lines)*filterBlockLen
		line, err := read(at, at+filterBlockLen)
		if err != nil {
			return nil, t, err
		}
		if there, err := mayContain(line, hash); err != nil || !there {
			return none, t, err
		}
	}
	index, err := read(t.index, t.filter)
	if err != nil {
		return nil, t, err
	}
	behind := keys.End
	if keys.Single {
		behind = append(bytes.Clone(keys.First), 0)
	}
	at, length, err := findBlocks(index, keys.First, behind)
	if err != nil || length == 0 {
		return none, t, err
	}
	in := objstore.NewSection(ctx, l.Objects(), path, int64(at), length)
	return &Reader{Head: Head{format: version}, in: countingReader{in: in}, keys: &keys, section: true}, t, nil
}

// Piece is a file with the revisions for which it is read: those after After, up to Until.
type Piece struct {
	File  File
	After ident.Revision
	Until ident.Revision
	// BaseOnly says that the file is a base, which has only the newest version of each key, because no file has
	// the changes of these revisions.
	BaseOnly bool
}

// Pieces returns files that together have every version that a line has, oldest first. A line is the folder of one
// cluster's history. A base has its whole state at one point; other files have changes.
func Pieces(files []File) (pieces []Piece) {
	var at Point
	for {
		f, found := nextFile(files, at)
		if found {
			if at.Revision < f.Until.Revision { // else nothing but leases, users and roles has changed
				pieces = append(pieces, Piece{File: f, After: at.Revision, Until: f.Until.Revision})
			}
			at = f.Until
			continue
		}
		// Behind a gap the changes go on at begin. What a base knows of the time before is better than nothing.
		begin, more := firstStartAfter(withoutBases(files), at)
		var base File
		for _, f := range files {
			if f.Level == Base && at.Before(f.Until) && (!more || !f.Until.Before(begin)) && (base.Until == Point{} || f.Until.Before(base.Until)) {
				base = f
			}
		}
		switch {
		case base.Until != Point{}:
			if !more {
				begin = base.Until
			}
			pieces = append(pieces, Piece{File: base, After: at.Revision, Until: begin.Revision, BaseOnly: true})
		case !more:
			return pieces
		}
		at = begin
	}
}

func withoutBases(files []File) (found []File) {
	for _, f := range files {
		if f.Level != Base {
			found = append(found, f)
		}
	}
	return found
}

// FilesTo returns the files that lead to a point or further: a base with its revision or an earlier one, and the changes since. For
// the keys alone the index may be 0.
func FilesTo(files []File, to Point) ([]File, error) {
	bases := Bases(files)
	if len(bases) == 0 {
		return nil, ErrEmpty
	}
	notFound := fmt.Errorf("%w: revision %d is before its first one, %d", ErrOutOfRange, to.Revision, bases[len(bases)-1].Until.Revision)
	for _, base := range bases {
		if base.Until.Revision > to.Revision {
			continue
		}
		chain, at := []File{base}, base.Until
		for at.Before(to) {
			f, found := nextFile(files, at)
			if !found {
				break
			}
			chain, at = append(chain, f), f.Until
		}
		if !at.Before(to) {
			return chain, nil
		}
		notFound = fmt.Errorf("%w: no files cover the changes from revision %d to revision %d", ErrGap, at.Revision, to.Revision)
		if !slices.ContainsFunc(files, func(f File) bool { return f.Until.Revision > at.Revision }) {
			notFound = fmt.Errorf("%w: its last revision is %d", ErrOutOfRange, at.Revision)
		}
	}
	return nil, notFound
}
