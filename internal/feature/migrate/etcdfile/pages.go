package etcdfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	bolt "go.etcd.io/bbolt"
)

// The layout of a bbolt file, in the byte order of the machine. A page begins with a header:
//
//	number u64 | kind u16 | elements u16 | further pages u32
//
// The elements follow. In a branch, each stands for a page below it:
//
//	position of the key u32 | size of the key u32 | page u64
//
// In a leaf, positions count from the element, and the value follows the key:
//
//	1 if it is a bucket u32 | position of the key u32 | size of the key u32 | size of the value u32
//
// The value of a bucket begins with the number of its root page. A small bucket has 0 there, and its only leaf follows.
const (
	pageHead    = 16
	pageElement = 16
	pageBranch  = 1
	pageLeaf    = 2
)

// pages walks over the tree of pages in a file.
type pages struct {
	file io.ReaderAt
	size int64
	seen []bool // by page number; the two meta pages are not in the tree
	page []byte
}

// checkPages walks over the pages before bbolt does. If a page pointed to one above it, bbolt would
// loop for ever and fill the memory.
func checkPages(file io.ReaderAt, tx *bolt.Tx) error {
	size := int64(tx.DB().Info().PageSize)
	p := pages{file: file, size: size, seen: make([]bool, tx.Size()/size)}
	buckets, err := p.walk([]uint64{uint64(tx.Cursor().Bucket().Root())}, true)
	if err == nil {
		_, err = p.walk(buckets, false)
	}
	return err
}

// walk visits the bbolt pages in next and all pages below them, and fails if one is out of range or comes twice. It returns the
// root pages of the buckets in the leaves. top says that these are the pages of the root bucket, the only one in which etcd has
// buckets.
func (p *pages) walk(next []uint64, top bool) (buckets []uint64, err error) {
	for len(next) > 0 {
		number := next[len(next)-1]
		next = next[:len(next)-1]
		if number < 2 || number >= uint64(len(p.seen)) || p.seen[number] || len(next) > len(p.seen) {
			return nil, fmt.Errorf("%w: page %d is not where it should be, or in two places", ErrNotSnapshot, number)
		}
		p.seen[number] = true
		kind, elements, err := p.read(number)
		if err != nil {
			return nil, fmt.Errorf("%w: page %d: %w", ErrNotSnapshot, number, err)
		}
		for at := pageHead; at < pageHead+elements*pageElement; at += pageElement {
			e := p.page[at:]
			switch {
			case kind == pageBranch:
				next = append(next, binary.NativeEndian.Uint64(e[8:]))
			case binary.NativeEndian.Uint32(e)&1 == 0: // a plain value, not a bucket
			case !top:
				return nil, fmt.Errorf("%w: page %d: there is a bucket in a bucket", ErrNotSnapshot, number)
			default:
				value := int64(number)*p.size + int64(at) + int64(binary.NativeEndian.Uint32(e[4:])) + int64(binary.NativeEndian.Uint32(e[8:]))
				b, err := p.bucket(value)
				if err != nil {
					return nil, fmt.Errorf("%w: page %d: %w", ErrNotSnapshot, number, err)
				}
				if b != 0 {
					buckets = append(buckets, b)
				}
			}
		}
	}
	return buckets, nil
}

// read loads a bbolt page into p.page, far enough for all its element headers, and returns its kind and the number of elements.
// The page header is: number u64, kind u16, elements u16. Only branches and leaves are accepted.
func (p *pages) read(number uint64) (kind, elements int, err error) {
	p.page = slices.Grow(p.page[:0], int(p.size))[:p.size]
	if _, err := p.file.ReadAt(p.page, int64(number)*p.size); err != nil {
		return 0, 0, err
	}
	kind = int(binary.NativeEndian.Uint16(p.page[8:]))
	elements = int(binary.NativeEndian.Uint16(p.page[10:]))
	if binary.NativeEndian.Uint64(p.page) != number || kind != pageBranch && kind != pageLeaf || kind == pageBranch && elements == 0 {
		return 0, 0, errors.New("it is not a branch or leaf page")
	}
	if more := pageHead + elements*pageElement; more > len(p.page) {
		p.page = slices.Grow(p.page[:0], more)[:more]
		_, err = p.file.ReadAt(p.page, int64(number)*p.size)
	}
	return kind, elements, err
}

// bucket returns the root page of the bbolt bucket whose value is at offset at of the file. It returns 0 for an inline bucket,
// whose only page follows its 16-byte header and must be a leaf.
func (p *pages) bucket(at int64) (uint64, error) {
	var b [16 + pageHead]byte
	if _, err := p.file.ReadAt(b[:16], at); err != nil {
		return 0, err
	}
	if top := binary.NativeEndian.Uint64(b[:]); top != 0 {
		return top, nil
	}
	if _, err := p.file.ReadAt(b[16:], at+16); err != nil {
		return 0, err
	}
	if binary.NativeEndian.Uint16(b[16+8:]) != pageLeaf {
		return 0, errors.New("an inline bucket is not a leaf page")
	}
	return 0, nil
}
