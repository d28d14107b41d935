// Package buffers reuses the memory for disk data. A busy guest would otherwise allocate hundreds of megabytes each
// second, which the runtime has to clear, collect and fault in again.
package buffers

import (
	"math/bits"
	"sync"
	"unsafe"
)

// Buffers have a capacity of 1<<class bytes, for a class from smallest to largest.
const smallest, largest = 9, 21

// pools hold pointers to the first bytes of the buffers, because storing a slice would allocate.
var pools [largest + 1]sync.Pool

func classOf(size int) int { return max(bits.Len(uint(max(size, 1)-1)), smallest) }

// Get returns a buffer of a length, with undefined contents.
func Get(length int) []byte {
	class := classOf(length)
	if class > largest {
		return make([]byte, length)
	}
	if first, ok := pools[class].Get().(*byte); ok {
		return unsafe.Slice(first, 1<<class)[:length]
	}
	return make([]byte, length, 1<<class)
}

// Put offers a buffer for reuse. Nothing may use any part of its capacity afterwards. A buffer that is never put back is
// collected as usual.
func Put(b []byte) {
	if class := classOf(cap(b)); class <= largest && cap(b) == 1<<class {
		pools[class].Put(unsafe.SliceData(b))
	}
}

// Clone returns a copy of b in a buffer from Get.
func Clone(b []byte) []byte { return append(Get(len(b))[:0], b...) }
