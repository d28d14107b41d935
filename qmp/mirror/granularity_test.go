package mirror

import "testing"

func TestJobsThatCopyNothingHaveSmallChunks(t *testing.T) {
	for size, want := range map[uint64]uint64{1 << 20: 512, 32 << 30: 512, 256 << 30: 4 << 10, 2 << 40: 32 << 10, 1 << 50: 64 << 10} {
		if got := jobGranularity(Disk{Size: size, Rest: true}); got != want {
			t.Errorf("got chunks of %d bytes for a disk of %d, want %d", got, size, want)
		}
	}
	if got := jobGranularity(Disk{Size: 1 << 20}); got != 0 {
		t.Errorf("got chunks of %d bytes for a job that copies, want QEMU's default", got)
	}
}
