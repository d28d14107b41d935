package wire

import (
	"runtime"
	"testing"
)

// The memory of one large checkpoint must be freed once the checkpoints are small again.
func TestLargeCheckpointIsFreed(t *testing.T) {
	const burst = 200 << 20
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before, c, page := heap(), NewCheckpoint(), make([]byte, PageSize)

	for at := uint64(0); at < burst; at += PageSize {
		c.Add(0, at, page)
	}
	for epoch := range uint64(1000) {
		c.Reset(epoch)
		c.Add(0, 0, page)
	}

	if kept := heap() - before; kept > burst/4 {
		t.Errorf("got %d MiB kept after 1000 checkpoints of one page, want most of the burst freed", kept>>20)
	}
	runtime.KeepAlive(c)
}
