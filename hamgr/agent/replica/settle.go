package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// settleInterval is the pause between two attempts to make a restored guest a persistent domain.
const settleInterval = 5 * time.Second

// settle makes a guest that has been running since the given time an ordinary domain.
func (x *restore) settle(since time.Time) {
	if !x.hello.Boot {
		if last := x.committed.Load(); last != nil {
			x.host.owner.Stood(x.hello.Domain, since.Sub(*last))
		}
		x.log.Info("the guest is running", "took", fmt.Sprintf("%+v", x.standby.Timing))
		if err := x.node.Libvirt.FinishSleep(x.ctx, x.hello.Domain); err != nil {
			x.log.Warn("failed to complete the guest's suspend to RAM; if it hangs, run virsh reset", "err", err)
		}
	}
	if x.guest != nil {
		x.completePromotion() // This must precede the persistent definition, which lets libvirt boot from these disks.
		x.makePersistent()
		x.host.work.Go(x.tellHooks)
	}
	x.installNext()
}

// makePersistent defines the guest in libvirt, which would otherwise forget it when it shuts down, or would start it
// from outdated disks. It therefore retries until this daemon stops, and the next one continues.
func (x *restore) makePersistent() {
	_ = wait.Until(x.ctx, settleInterval, func() bool {
		err := x.guest.Settle(context.WithoutCancel(x.ctx))
		if err == nil || errors.Is(err, virt.ErrNoDomain) {
			return true
		}
		x.log.Warn("failed to make the restored guest a persistent domain; retrying", "err", err)
		return false
	})
}

// installNext gives a restored guest the changes that were waiting for its next start.
func (x *restore) installNext() {
	ctx, cancel := x.untilDone(restoreTimeout)
	defer cancel()
	err := definition.InstallNext(ctx, x.node.Libvirt, x.current())
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		cause := fmt.Sprintf("the changes for its next start could not be applied on %s (%v); repeat them there",
			x.node.Name, err)
		x.log.Warn(cause)
		x.reportAsPrimary(cause, core.Trouble)
	}
}
