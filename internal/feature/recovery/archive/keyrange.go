package archive

import (
	"bytes"
	"cmp"
	"context"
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

// OpenKeyRange returns a Reader of the rows of some keys. It reads only the blocks that may hold them, except in a file
// of version 1, which has no index.
func (tl *Timeline) OpenKeyRange(ctx context.Context, f *File, keys KeyRange) (*Reader, error) {
	tail := fileTail{ctx: ctx, objects: tl.Objects(), path: tl.Path(f), offset: uint64(max(f.Size-footerReadBytes, 0))}
	var err error
	if tail.content, err = tail.objects.Read(ctx, tail.path, int64(tail.offset), int(f.Size-int64(tail.offset))); err != nil {
		return nil, &FileError{*f, tail.path, err}
	}
	foot, ok := decodeFooter(tail.content)
	if !ok || foot.length != uint64(f.Size) { // it is of version 1, or Open says what it is
		r, err := tl.Open(ctx, f)
		if err == nil {
			r.keys = &keys
		}
		return r, err
	}
	offset, length, err := tail.findKeys(foot, keys)
	if err != nil {
		return nil, &FileError{*f, tail.path, err}
	}
	blocks := objstore.NewSection(ctx, tail.objects, tail.path, int64(offset), length)
	return &Reader{Header: Header{format: version}, CompleteFrom: foot.completeFrom, in: blocks, blocksOnly: true, keys: &keys,
		done: length == 0, file: *f, name: tail.path}, nil
}

// fileTail is the end of a file, from offset on.
type fileTail struct {
	ctx     context.Context
	objects objstore.Store
	path    string
	offset  uint64
	content []byte
}

// read returns a range of the file. It asks the object store only if the range begins before the tail.
func (t *fileTail) read(start, end uint64) ([]byte, error) {
	if start >= t.offset {
		return t.content[start-t.offset : end-t.offset], nil
	}
	if end-start > maxBlock {
		return nil, errIndex
	}
	b, err := t.objects.Read(t.ctx, t.path, int64(start), int(end-start))
	if err == nil && uint64(len(b)) != end-start {
		err = errIndex
	}
	return b, err
}

// findKeys asks the Bloom filter and the index which bytes of the file may hold the keys. length is 0 if none do.
func (t *fileTail) findKeys(foot footer, keys KeyRange) (offset uint64, length int64, err error) {
	if blocks := (foot.length - footerLen - foot.filter - 4) / filterBlockLen; keys.Single && blocks > 0 {
		hash := xxhash.Sum64(keys.First)
		start := foot.filter + 4 + filterBlockOf(hash, blocks)*filterBlockLen
		block, err := t.read(start, start+filterBlockLen)
		if err != nil {
			return 0, 0, err
		}
		if possible, err := mayContain(block, hash); err != nil || !possible {
			return 0, 0, err
		}
	}
	index, err := t.read(foot.index, foot.filter)
	if err != nil {
		return 0, 0, err
	}
	if keys.Single {
		keys.End = append(bytes.Clone(keys.First), 0)
	}
	return findBlocks(index, keys.First, keys.End)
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

// RevisionSources returns which file to read for which revisions, oldest first, to see every version of a key that the
// timeline still has. Segments are used where they exist; a gap between them is covered by the next base backup.
func RevisionSources(files []File) (sources []FileRevisions) {
	bases, segments := sortedByEnd(ofLevel(files, BaseBackup)), segmentsOf(files)
	for at := (Position{}); ; {
		for f := range continuing(segments, at) {
			if at.Revision < f.End.Revision { // else nothing but leases, users and roles has changed
				sources = append(sources, FileRevisions{File: f, After: at.Revision, Until: f.End.Revision})
			}
			at = f.End
		}
		// The segments have a gap here, or end. The first base backup after that has at least the last version of each key.
		gapEnd, resumes := firstStartAfter(segments, at)
		if i := slices.IndexFunc(bases, func(f File) bool { return at.Before(f.End) && !f.End.Before(gapEnd) }); i >= 0 {
			gapEnd = cmp.Or(gapEnd, bases[i].End)
			sources = append(sources, FileRevisions{File: bases[i], After: at.Revision, Until: gapEnd.Revision, BaseOnly: true})
		} else if !resumes {
			return sources
		}
		at = gapEnd
	}
}

// FilesTo returns the files needed to restore a position: the newest base backup, not after its revision, from which
// segments lead there without a gap, and those segments. to.Index may be 0 if leases, users and roles do not matter.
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
		chain := Chain(files, base)
		if last := slices.IndexFunc(chain, func(f File) bool { return !f.End.Before(to) }); last >= 0 {
			return chain[:last+1], nil
		}
		reached := EndOf(chain).Revision
		notFound = fmt.Errorf("%w: no files cover the changes from revision %d to revision %d", ErrGap, reached, to.Revision)
		if reached == EndOf(files).Revision {
			notFound = fmt.Errorf("%w: its last revision is %d", ErrOutOfRange, reached)
		}
	}
	return nil, notFound
}
