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

// OpenKeyRange returns a Reader of the rows of some keys. It reads little more than these. whole is the first
// revision from which on the file has every version; it is 0 if it has all since its beginning.
func (tl *Timeline) OpenKeyRange(ctx context.Context, f *File, keys KeyRange) (r *Reader, firstComplete ident.Revision, err error) {
	r, foot, err := tl.openKeyRange(ctx, f, keys)
	if err != nil {
		if _, named := errors.AsType[*FileError](err); !named {
			err = &FileError{*f, tl.Path(f), err}
		}
		return nil, 0, err
	}
	r.file, r.name = *f, tl.Path(f)
	return r, foot.completeFrom, nil
}

// section uses the footer, the Bloom filter and the index of a file to read only the blocks that may hold the
// keys. A file without a footer is read whole.
func (tl *Timeline) openKeyRange(ctx context.Context, f *File, keys KeyRange) (*Reader, footer, error) {
	path := tl.Path(f)
	from := max(f.Size-footerReadBytes, 0)
	end, err := tl.Objects().Read(ctx, path, from, int(f.Size-from))
	if err != nil {
		return nil, footer{}, err
	}
	foot, ok := decodeFooter(end)
	if !ok || foot.length != uint64(f.Size) { // it is of version 1, or Open says what it is
		r, err := tl.Open(ctx, f)
		if err != nil {
			return nil, foot, err
		}
		r.keys = &keys
		return r, footer{completeFrom: completeFrom(&r.Header, r.RestorePoints)}, nil
	}
	read := func(at, until uint64) ([]byte, error) {
		if at >= uint64(from) {
			return end[at-uint64(from) : until-uint64(from)], nil
		}
		if until-at > maxBlock {
			return nil, errIndex
		}
		b, err := tl.Objects().Read(ctx, path, int64(at), int(until-at))
		if err == nil && uint64(len(b)) != until-at {
			err = errIndex
		}
		return b, err
	}
	none := &Reader{Header: Header{format: version}, done: true}
	if blocks := (foot.length - footerLen - foot.filter - 4) / filterBlockLen; keys.Single && blocks > 0 {
		hash := xxhash.Sum64(keys.First)
		at := foot.filter + 4 + filterBlockOf(hash, blocks)*filterBlockLen
		block, err := read(at, at+filterBlockLen)
		if err != nil {
			return nil, foot, err
		}
		if there, err := mayContain(block, hash); err != nil || !there {
			return none, foot, err
		}
	}
	index, err := read(foot.index, foot.filter)
	if err != nil {
		return nil, foot, err
	}
	behind := keys.End
	if keys.Single {
		behind = append(bytes.Clone(keys.First), 0)
	}
	at, length, err := findBlocks(index, keys.First, behind)
	if err != nil || length == 0 {
		return none, foot, err
	}
	in := objstore.NewSection(ctx, tl.Objects(), path, int64(at), length)
	return &Reader{Header: Header{format: version}, in: countingReader{in: in}, keys: &keys, blocksOnly: true}, foot, nil
}

// FileRevisions is a file with the revisions for which it is read: those after After, up to Until.
type FileRevisions struct {
	File  File
	After ident.Revision
	Until ident.Revision
	// BaseOnly says that the file is a base backup, which has only the newest version of each key, because no file has
	// the changes of these revisions.
	BaseOnly bool
}

// RevisionSources returns files that together have every version that a timeline has, oldest first. A timeline is the folder of one
// cluster's history. A base backup has its whole state at one position; other files have changes.
func RevisionSources(files []File) (sources []FileRevisions) {
	var at Position
	for {
		f, found := nextFile(files, at)
		if found {
			if at.Revision < f.End.Revision { // else nothing but leases, users and roles has changed
				sources = append(sources, FileRevisions{File: f, After: at.Revision, Until: f.End.Revision})
			}
			at = f.End
			continue
		}
		// Behind a gap the changes go on at begin. What a base backup knows of the time before is better than nothing.
		begin, more := firstStartAfter(segmentsOf(files), at)
		var base File
		for _, f := range files {
			if f.Level == BaseBackup && at.Before(f.End) && (!more || !f.End.Before(begin)) && (base.End == Position{} || f.End.Before(base.End)) {
				base = f
			}
		}
		switch {
		case base.End != Position{}:
			if !more {
				begin = base.End
			}
			sources = append(sources, FileRevisions{File: base, After: at.Revision, Until: begin.Revision, BaseOnly: true})
		case !more:
			return sources
		}
		at = begin
	}
}

func segmentsOf(files []File) (found []File) {
	for _, f := range files {
		if f.Level != BaseBackup {
			found = append(found, f)
		}
	}
	return found
}

// FilesTo returns the files that lead to a position or further: a base backup with its revision or an earlier one, and the changes since. For
// the keys alone the index may be 0.
func FilesTo(files []File, to Position) ([]File, error) {
	bases := BaseBackups(files)
	if len(bases) == 0 {
		return nil, ErrEmpty
	}
	notFound := fmt.Errorf("%w: revision %d is before its first one, %d", ErrOutOfRange, to.Revision, bases[len(bases)-1].End.Revision)
	for _, base := range bases {
		if base.End.Revision > to.Revision {
			continue
		}
		chain, at := []File{base}, base.End
		for at.Before(to) {
			f, found := nextFile(files, at)
			if !found {
				break
			}
			chain, at = append(chain, f), f.End
		}
		if !at.Before(to) {
			return chain, nil
		}
		notFound = fmt.Errorf("%w: no files cover the changes from revision %d to revision %d", ErrGap, at.Revision, to.Revision)
		if !slices.ContainsFunc(files, func(f File) bool { return f.End.Revision > at.Revision }) {
			notFound = fmt.Errorf("%w: its last revision is %d", ErrOutOfRange, at.Revision)
		}
	}
	return nil, notFound
}
