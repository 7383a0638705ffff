package mvcc

import (
	"math/bits"
	"sync"
)

// bufferPool pools the buffers of large answers that have been sent. Allocating a buffer of some megabytes costs as
// much as all other work for a list, mostly because the system must clear its pages. Buffers that are not reused soon
// go to the garbage collector. A buffer is at most an eighth larger than requested.
type bufferPool struct {
	classes [8 * bufferOctaves]sync.Pool // of *[]byte, by size
}

// Buffers larger than unreservedBytes are pooled, up to 2^bufferOctaves times that size.
const bufferOctaves = 9

// sizeClass rounds n up to the size of a pooled buffer, and returns the index of its pool and that size. There are
// eight sizes for each doubling. ok is false if n is too small or too large for the pools.
func sizeClass(n int) (class, size int, ok bool) {
	if n <= unreservedBytes {
		return 0, n, false
	}
	step := 1 << (bits.Len(uint(n-1)) - 4) // an eighth of the power of two at or below n-1
	size = (n + step - 1) &^ (step - 1)
	class = 8*(bits.Len(uint(size-1))-bits.Len(unreservedBytes)) + (size-1)/step%8
	return class, size, class < 8*bufferOctaves
}

// get returns an empty buffer with capacity for n bytes.
func (b *bufferPool) get(n int) []byte {
	class, size, ok := sizeClass(n)
	if !ok {
		return make([]byte, 0, n)
	}
	if kept, _ := b.classes[class].Get().(*[]byte); kept != nil {
		return (*kept)[:0]
	}
	return make([]byte, 0, size)
}

// put returns a buffer to the pool. Nobody may read or write it any more.
func (b *bufferPool) put(buffer []byte) {
	if class, size, ok := sizeClass(cap(buffer)); ok && size == cap(buffer) {
		b.classes[class].Put(&buffer)
	}
}
