package storage

import (
	"testing"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/test/check"
)

// newMerging returns a replica with 2 MiB of 'a', whose staging overlay durably covers the first MiB with 'b'.
func newMerging(t *testing.T) *faulty {
	f := newFaulty(t, rawDisk, 2*mib)
	check.Must(t, f.Seal())
	f.resync(mib)
	f.files[0].busy.Store(true) // Background write-back would hide a missing flush.
	f.commitWithoutMerge()
	f.mergeBatch() // This records the overlay.
	return f
}

// The holes that a batch punches into the overlay reach the device with the next commit of the journal. By then, both
// the copied data and the overlay's table must be there.
func TestMergeFlushesBeforeItFrees(t *testing.T) {
	f := newMerging(t)
	f.mergeBatch()
	check.Must(t, durable.Replace(f.volume.Dir()+"/commits-the-journal", nil))
	f.cutPower()
	f.wantAll(f.boot()[:mib], 'b')
}

func TestMergeKeepsLaterWrites(t *testing.T) {
	f := newMerging(t)
	check.Must(t, f.commit(2, mib-4096, 8192, 'c')) // The overlay covers half of this write.
	check.Must(t, f.Freeze(2))
	disk := content(t, f.Path(0))
	f.wantAll(disk[:mib-4096], 'b')
	f.wantAll(disk[mib-4096:mib+4096], 'c')
	f.wantAll(disk[mib+4096:2*mib], 'a')
}

// The overlay reaches the device before the power cut, but the image does not.
func TestWriteInMergeDoesNotExposeTheOldCopy(t *testing.T) {
	f := newMerging(t)
	check.Must(t, f.commit(2, 0, 4096, 'c'))
	f.writeBack(f.Path(0) + stagingSuffix)
	f.cutPower()
	f.wantAll(f.boot()[:4096], 'c')
}
