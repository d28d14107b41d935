package check

import (
	"fmt"
	"os"
)

// IOAtMost runs do, and fails the test if the process has read and written more than limit bytes meanwhile. Holes and
// cached data count too.
func IOAtMost(t Test, what string, limit uint64, do func()) {
	t.Helper()
	total := func() uint64 {
		text, err := os.ReadFile("/proc/self/io")
		Must(t, err)
		var read, written uint64
		_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written)
		Must(t, err)
		return read + written
	}
	before := total()
	do()
	if got := total() - before; got > limit {
		t.Fatal(fmt.Sprintf("%s: read and wrote %d KiB, want at most %d KiB", what, got>>10, limit>>10))
	}
}
