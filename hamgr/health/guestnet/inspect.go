package guestnet

import (
	"context"
	"maps"
	"net"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

const (
	// refreshInterval is how soon a change to a running guest's interfaces or to a libvirt network is noticed.
	refreshInterval = 10 * time.Second
	libvirtTimeout  = 5 * time.Second
)

// attachment lists the networks of a guest that runs on this host.
type attachment struct {
	networks   []string
	macs       map[string][]net.HardwareAddr // by network
	nics       map[string]hostnet.NIC        // by network, limited to its VLAN
	generation uint64
	readAt     time.Time
}

// inspectGuests asks libvirt about the guests that are new on this host, or were last inspected a while ago.
func (m *Monitor) inspectGuests(ctx context.Context, libvirt Libvirt) {
	protections := m.State().Protections
	m.mu.Lock()
	maps.DeleteFunc(m.attached, func(guest string, _ attachment) bool { return protections[guest].Primary != m.Node })
	known := maps.Clone(m.attached)
	m.mu.Unlock()

	for guest, p := range protections {
		fresh := known[guest].generation == p.Generation && time.Since(known[guest].readAt) < refreshInterval
		if p.Primary == m.Node && running(p) && !p.Function && !fresh {
			m.inspectGuest(ctx, libvirt, p)
		}
	}
}

func running(p core.Protection) bool {
	return p.Phase == core.Solo || p.Phase == core.Syncing || p.Phase == core.Protected
}

func (m *Monitor) inspectGuest(ctx context.Context, libvirt Libvirt, p core.Protection) {
	ctx, cancel := context.WithTimeout(ctx, libvirtTimeout)
	defer cancel()
	nics, err := libvirt.NICs(ctx, p.Domain)
	if err != nil {
		m.Log.Debug("cannot list the networks of a guest", "domain", p.Domain, "err", err)
		return
	}

	macs, byNetwork := map[string][]net.HardwareAddr{}, map[string]hostnet.NIC{}
	for i, nic := range nics {
		for _, name := range networksOf(nics[i : i+1]) {
			byNetwork[name] = limitToVLAN(nic, parseNetwork(name).vlan)
			if mac, err := net.ParseMAC(nic.MAC); err == nil {
				macs[name] = append(macs[name], mac)
			}
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.attached[p.Domain] = attachment{
		networks: networksOf(nics), macs: macs, nics: byNetwork, generation: p.Generation, readAt: time.Now(),
	}
}
