package replica

import (
	"cmp"
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

func (r *replica) usedAddresses() []apiv1.SourceAddress {
	return *cmp.Or(r.addresses.Load(), new([]apiv1.SourceAddress))
}

// announce tells the network that the guest has been running here since the given time.
func (x *restore) announce(since time.Time) {
	warn := func(err error) {
		if err != nil {
			x.log.Warn("failed to announce the restored guest on the network; "+
				"switches will learn its location from its first packet", "err", err)
		}
	}
	for _, n := range x.nics {
		x.host.work.Go(func() { warn(hostnet.AnnounceAddresses(x.host.ctx, n, x.usedAddresses())) })
	}
	warn(hostnet.AnnounceAll(context.WithoutCancel(x.ctx), x.nics, since))
}
