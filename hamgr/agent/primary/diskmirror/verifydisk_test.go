package diskmirror

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestVerificationWaitsLongerForALargerMerge(t *testing.T) {
	for allocated, waits := range map[uint64]bool{1 << 30: false, 100 << 30: true} {
		synctest.Test(t, func(t *testing.T) {
			var disk image.Disk
			disk.Allocated = allocated
			merged := time.Now().Add(10 * time.Minute)
			_, err := afterMerge(t.Context(), []image.Disk{disk}, func(ctx context.Context) ([]byte, error) {
				if time.Now().Before(merged) {
					return nil, apiv1.Failure(apiv1.CodeConflict, "", "still merging")
				}
				return nil, ctx.Err()
			})
			if (err == nil) != waits {
				t.Errorf("%d GiB and a merge of ten minutes: got %v, want success = %t", allocated>>30, err, waits)
			}
		})
	}
}

func TestBackupHostsAnswersAreChecked(t *testing.T) {
	sum := wire.SumOf([]byte{1})
	for name, c := range map[string]struct {
		answer []byte
		err    error
		sums   []wire.Sum
		next   uint64
	}{
		"a checksum": {sum[:], nil, []wire.Sum{sum}, 5},
		"a position": {sparse.Encode(9), nil, nil, 9},
		"an error":   {sum[:], syscall.EIO, nil, 5},
	} {
		d := verifiedDisk{node: &node.Node{Cluster: &clustertest.Stub{}, Host: func(core.Node) hosts.Host {
			return hosts.Host{ReplicaChecksums: func(context.Context, string, apiv1.ChecksumRequest) (apiv1.Octets, error) {
				return c.answer, c.err
			}}
		}}}
		if sums, err := d.ReplicaSums(t.Context(), 5, 1); !slices.Equal(sums, c.sums) || (err == nil) != (c.sums != nil) {
			t.Errorf("%s: got the checksums %x (%v), want %x or else an error", name, sums, err, c.sums)
		}
		if next, _, err := d.NextReplicaData(t.Context(), 5); next != c.next || !errors.Is(err, c.err) {
			t.Errorf("%s: got data at %d (%v), want %d (%v)", name, next, err, c.next, c.err)
		}
	}
}

func TestSearchOfTheGuestsDiskCountsBlocksOrFails(t *testing.T) {
	m, _ := mirrorOnFakeQEMU(t, blocks{2 * block: 1})
	var d verifiedDisk
	check.Must(t, m.read("", nbd.OpenMapped, func(disks []*reader) error {
		d.read = disks[0].export.(*nbd.Client)
		if start, end, err := d.NextData(1); start != 2 || end != 3 || err != nil {
			t.Errorf("got the blocks from %d to %d (%v), want block 2", start, end, err)
		}
		return nil
	}))
	if start, _, err := d.NextData(1); err == nil {
		t.Errorf("got data at block %d after the export has ended, want an error", start)
	}
}
