package image

import (
	"os"
	"testing"
	"time"
)

// TestInUse checks that a sample estimates the data in a large volume, even if its contents follow a regular pattern.
func TestInUse(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "thin")
	must(t, err)
	defer f.Close()
	const size, group = 8 << 30, 128 << 20
	must(t, f.Truncate(size))
	for at := int64(0); at < size; at += group { // like the inode tables of ext4
		if _, err := f.WriteAt([]byte{1}, at); err != nil {
			t.Fatal(err)
		}
	}
	for _, filled := range []int64{0, size / 4} {
		for at := int64(0); at < filled; at += 64 << 10 {
			if _, err := f.WriteAt([]byte{1}, at+4096); err != nil {
				t.Fatal(err)
			}
		}
		got, err := sampleNonZero(f, size, time.Now().Add(time.Hour))
		if err != nil || got > uint64(filled)+size/50 || got+size/50 < uint64(filled) {
			t.Errorf("got an estimate of %d MiB (%v), want about %d", got>>20, err, filled>>20)
		}
	}
	if got, err := estimateAllocated(t.Context(), "/dev/null"); err != nil || got != 0 {
		t.Errorf("got %d bytes (%v) for an empty device, want 0", got, err)
	}
}
