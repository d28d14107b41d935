package archive

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/storage/blockdiff"
)

// The backup host keeps a bitmap of the blocks that were written since a snapshot, and the backup's manifest names it.
// If the host still has the parent's bitmap, it skips the other blocks when it is asked for checksums, and they keep
// those of the parent.
//
// One missing bit would make all later backups of a chain wrong. Each backup therefore also compares one of spotRounds
// parts of the disks. The rounds continue across chains, which are usually shorter than that.

const (
	// spotRounds is the number of backups with a bitmap that it takes to compare all blocks.
	spotRounds = 28
	// spotStripe is the number of consecutive blocks that belong to the same round.
	spotStripe = 256
)

// unchanged stands for the checksum of a block that is not in the bitmap.
var unchanged = sum([]byte(apiv1.UnchangedSum))

// errWrongBitmap means that a block differs from the parent although it is not in the bitmap.
var errWrongBitmap = errors.New("has changed without a write")

// Mismatch records that a bitmap was wrong. Either the replica is damaged, or earlier backups lack a write. Later
// backups in the directory repeat it until the replica has been verified, so that a lost report does not hide it.
type Mismatch struct {
	Time  time.Time `json:"time"`
	Cause string    `json:"cause"`
}

// follow takes the round and an unresolved mismatch from the previous backup, and decides whether to use a bitmap.
func (p *partial) follow(verified time.Time) {
	// The parent is only a substitute, because many backups may build on the same one.
	previous, err := Last(filepath.Dir(p.Dir), p.Domain, p.External)
	if err != nil && p.parent != nil {
		previous = p.parent.Backup
	}
	p.Round = previous.Round % spotRounds
	wasWrong := p.Mismatch != Mismatch{}
	if !wasWrong && previous.UUID == p.UUID && previous.Mismatch.Time.After(verified) {
		p.Mismatch = previous.Mismatch
	}

	switch {
	case p.parent == nil:
		// The backup host drops the bitmaps that have been read first. Otherwise it would drop that of another directory.
		if slices.Contains(p.from.EarlierBitmaps, previous.Bitmap) {
			_, _ = p.from.Read(apiv1.SnapshotRead{Sums: 1, Since: previous.Bitmap})
		}
	case wasWrong:
		p.ReadAll = "the bitmap of changed blocks was wrong"
	case p.Consistency == apiv1.WasOff:
		p.ReadAll = "the guest is off"
	case p.Bitmap == "":
		p.ReadAll = "a host runs an older hamgr"
	case !slices.Contains(p.from.EarlierBitmaps, p.parent.Bitmap):
		p.ReadAll = "the backup host has not tracked the writes since " + p.parent.Name()
	default:
		p.bitmap, p.spotRound, p.Round = p.parent.Bitmap, p.Round, (p.Round+1)%spotRounds
	}
}

// filtered returns the source for one disk, which uses the bitmap and counts what the backup host reads. parent is nil
// if the disk is copied in full.
func (p *partial) filtered(parent *sums) Source {
	from := p.from
	from.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
		if q.Sums > 0 && !q.Allocation {
			list, err := p.currentSums(q, parent)
			return encodeSums(list), err
		}
		data, err := p.from.Read(q)
		if parent == nil && len(q.Blocks) > 0 { // Otherwise they have been read for their checksums.
			p.read.Add(uint64(len(data)))
		}
		return data, err
	}
	return from
}

// currentSums answers a request for at most spotStripe checksums. It is safe for concurrent use.
func (p *partial) currentSums(q apiv1.SnapshotRead, parent *sums) ([]sum, error) {
	if parent == nil || p.bitmap == "" {
		return p.askSums(q)
	}
	q.Since = p.bitmap
	now, err := p.askSums(q)
	if err != nil {
		return nil, err
	}
	before, err := parent.read(q.First, len(now))
	if err != nil {
		return nil, err
	}

	var spot []uint64 // the indexes of the skipped blocks that belong to this round
	for i := range q.Sums {
		if now[i] != unchanged {
			continue
		}
		now[i] = before[i]
		if (q.First+i)/spotStripe%spotRounds == p.spotRound {
			spot = append(spot, i)
		}
	}
	if len(spot) == 0 {
		return now, nil
	}

	start, end := spot[0], spot[len(spot)-1]+1
	actual, err := p.askSums(apiv1.SnapshotRead{Disk: q.Disk, First: q.First + start, Sums: end - start})
	if err != nil {
		return nil, err
	}
	for _, i := range spot {
		if actual[i-start] != before[i] {
			return nil, fmt.Errorf("block %d of disk %s in the replica on %s %w since the backup %s",
				q.First+i, p.Disks[q.Disk].Target, p.from.Node, errWrongBitmap, p.parent.Name())
		}
	}
	return now, nil
}

// askSums requests checksums, and counts the blocks with data that the backup host has read for them.
func (p *partial) askSums(q apiv1.SnapshotRead) ([]sum, error) {
	data, err := p.from.Read(q)
	if err != nil {
		return nil, err
	}
	list, err := blockdiff.ParseSums(data, q.Sums)
	for i, s := range list {
		if s != (sum{}) && s != unchanged {
			p.read.Add(p.Disks[q.Disk].lengthOf(q.First + uint64(i)))
		}
	}
	return list, err
}
