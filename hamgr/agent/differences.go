package agent

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/guestdifferences"
)

// differences returns how protection changes the behaviour of a guest on this host, in any mode.
func (a *Agent) differences(ctx context.Context, i virt.Info) (list []apiv1.Difference, err error) {
	text, err := i.Domain.Marshal()
	if err != nil {
		return nil, err
	}
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return nil, err
	}
	g := guestdifferences.Guest{Domain: t.Element, Hooks: preflight.HasHooks()}
	g.SteadyClock = guestxml.OffersSteadyClock(i.Domain)
	if g.Transient, g.Autostart, err = a.node.Libvirt.StartSettings(ctx, i.Name); err != nil {
		return nil, err
	}
	g.Autostart = g.Autostart || a.agreed().Protections[i.Name].Autostart
	for _, d := range guestdifferences.Of(g) {
		list = append(list, apiv1.Difference{
			Code: d.Code, Modes: d.Modes, Effect: d.Effect, Advice: d.Advice, Warning: d.Warning,
		})
	}
	return list, nil
}
