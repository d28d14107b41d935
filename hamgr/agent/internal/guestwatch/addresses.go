package guestwatch

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

// watch starts recording addresses on the guest's current taps. If libvirt does not respond, Run calls it again.
func (p *Ports) watch(ctx context.Context, o core.Protection) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	info, err := p.inspect(ctx, p.domain)
	if err != nil {
		return
	}
	addresses, err := hostnet.WatchAddresses(info.NICs, p.list())
	if err != nil {
		p.log.Warn("the guest's additional MAC addresses may not be announced after a move or a failover", "err", err)
	}
	p.setAddresses(addresses)
	p.nics, p.generation = info.NICs, o.Generation
}

func (p *Ports) setAddresses(a *hostnet.Addresses) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addresses.Close()
	p.addresses = a
}

// list returns the addresses that the guest has recently used, here or on its previous host.
func (p *Ports) list() []apiv1.SourceAddress {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.addresses != nil {
		if list, err := p.addresses.List(); err == nil {
			p.used = list
		}
	}
	return p.used
}
