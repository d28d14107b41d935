package members

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// Inform applies the given version of a group to a member on this host, and imports the other members' flows. After
// that, a switch may send new flows directly to the member.
func (m *Members) Inform(ctx context.Context, name string, version uint64) error {
	c, err := m.await(ctx, name, version)
	if err != nil {
		return err
	}
	c.info.NICs, err = m.nics(ctx, name)
	if err != nil {
		return err
	}

	if err := c.apply(ctx); err != nil {
		return err
	}
	if err := c.importFlows(ctx); err != nil {
		return err
	}

	owner := splitFor(c.g, c.number, active).Owner
	return c.updateSplit(func(is steer.Split) steer.Split {
		is.Informed = is.Owner == owner
		return is
	})
}

// await waits until this host has received the given version of a local member's group, and returns its reconciler.
func (m *Members) await(ctx context.Context, name string, version uint64) (*reconciler, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for {
		s := m.node.Cluster.State()
		for _, g := range s.ScaleGroups {
			number := slices.IndexFunc(g.Members, func(one core.ScaleMember) bool {
				return one.Domain == name && s.MemberNode(one) == m.node.Name
			})
			if number >= 0 && g.Version == version {
				return &reconciler{Members: m, s: s, g: g, number: number, role: active}, nil
			}
		}
		if wait.Sleep(ctx, 10*time.Millisecond) != nil {
			return nil, fmt.Errorf("%s is not a member on %s in version %d of its group", name, m.node.Name, version)
		}
	}
}

// Flows returns the flows of a member that runs on this host.
func (m *Members) Flows(ctx context.Context, name string) ([]steer.Known, error) {
	nics, err := m.nics(ctx, name)
	if err != nil {
		return nil, err
	}
	flows := []steer.Known{}
	err = withTables(nics, func(t *steer.Tables) (err error) {
		flows, err = t.Flows(maxTCPIdle)
		return err
	})
	if errors.Is(err, steer.ErrNone) {
		err = nil
	}
	return flows, err
}

// Addresses returns, by interface, the addresses that a member on this host has claimed.
func (m *Members) Addresses(ctx context.Context, name string) ([][]netip.Addr, error) {
	nics, err := m.nics(ctx, name)
	if err != nil {
		return nil, err
	}
	return claimedAddresses(nics)
}

// ScaleStats returns the statistics of the members on this host, by guest name.
func (m *Members) ScaleStats() map[string]apiv1.ScaleStats {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[string]apiv1.ScaleStats{}
	for _, x := range m.byUUID {
		if x.domain != "" {
			all[x.domain] = x.stats
		}
	}
	return all
}

// nics returns a guest's network interfaces, for a query from another host. It waits for Begin.
func (m *Members) nics(ctx context.Context, name string) ([]virt.NIC, error) {
	select {
	case <-m.ready:
		info, err := m.guests.Inspect(ctx, name)
		return info.NICs, err
	case <-ctx.Done():
		return nil, fmt.Errorf("%s is not connected to libvirt yet; is libvirtd running there?", m.node.Name)
	}
}
