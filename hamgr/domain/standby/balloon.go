package standby

import (
	"context"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// balloonStepKiB is the smallest change that every balloon driver follows.
	balloonStepKiB = 2 << 10
	// balloonTimeout is how long the guest's driver has to follow that change.
	balloonTimeout = 3 * time.Second
)

// refreshBalloon corrects libvirt's idea of a restored guest's current memory. libvirt asked for the size of the
// balloon while the standby was empty, and afterwards only listens to QEMU's events. The guest therefore gets a little
// more memory for a moment, which causes such an event.
func refreshBalloon(ctx context.Context, d *libvirt.Domain) error {
	stats, err := d.MemoryStats(uint32(libvirt.DOMAIN_MEMORY_STAT_NR), 0)
	if err != nil {
		return err
	}
	before, err := d.GetInfo()
	if err != nil {
		return err
	}

	for _, stat := range stats {
		if stat.Tag != int32(libvirt.DOMAIN_MEMORY_STAT_ACTUAL_BALLOON) || stat.Val+balloonStepKiB >= before.Memory {
			continue
		}
		if err := d.SetMemoryFlags(stat.Val+balloonStepKiB, libvirt.DOMAIN_MEM_LIVE); err != nil {
			return err
		}
		wait.Within(ctx, balloonTimeout, virt.PollInterval, func() bool {
			now, err := d.GetInfo()
			return err != nil || now.Memory != before.Memory
		})
		return d.SetMemoryFlags(stat.Val, libvirt.DOMAIN_MEM_LIVE)
	}
	return nil
}
