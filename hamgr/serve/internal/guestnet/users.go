package guestnet

import (
	"context"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

const (
	// refreshInterval is how soon a change to a running guest's interfaces or to a libvirt network is noticed.
	refreshInterval = 10 * time.Second
	libvirtTimeout  = 5 * time.Second
)

// users are the guests that depend on a network of this host, in alphabetical order.
type users struct {
	guests, replicas []string
	macs             []net.HardwareAddr // of the guests' interfaces in this network
}

func (u users) none() bool { return len(u.guests)+len(u.replicas) == 0 }

// attachment lists the networks of a guest that runs on this host.
type attachment struct {
	networks   []string
	macs       map[string][]net.HardwareAddr // by network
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
		running := p.Phase == core.Solo || p.Phase == core.Syncing || p.Phase == core.Protected
		fresh := known[guest].generation == p.Generation && time.Since(known[guest].readAt) < refreshInterval
		if p.Primary == m.Node && running && !p.Function && !fresh {
			m.inspectGuest(ctx, libvirt, p)
		}
	}
}

func (m *Monitor) inspectGuest(ctx context.Context, libvirt Libvirt, p core.Protection) {
	ctx, cancel := context.WithTimeout(ctx, libvirtTimeout)
	defer cancel()
	nics, err := libvirt.NICs(ctx, p.Domain)
	if err != nil {
		m.Log.Debug("cannot list the networks of a guest", "domain", p.Domain, "err", err)
		return
	}

	macs := map[string][]net.HardwareAddr{}
	for i, nic := range nics {
		for _, name := range networksOf(nics[i : i+1]) {
			if mac, err := net.ParseMAC(nic.MAC); err == nil {
				macs[name] = append(macs[name], mac)
			}
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.attached[p.Domain] = attachment{networksOf(nics), macs, p.Generation, time.Now()}
}

// wantedNetworks returns the networks that a host must follow, with their users on that host. These are the networks of
// all protected guests, and those that have failed on any host, which needs the others' probes to recover.
func wantedNetworks(s core.State, host string, attached map[string]attachment) map[string]users {
	wanted := map[string]users{}
	networks := map[string][]string{} // by guest, according to the reports
	for reporter, parts := range s.Parts {
		for _, r := range parts {
			if r.Kind != core.NetworkPart {
				continue
			}
			if r.Health.Faulty() {
				wanted[r.Name] = users{}
			}
			for _, guest := range slices.Concat(r.Guests, r.Replicas) {
				// Just after a move, the new host's report still lists the guest as a replica.
				if s.Protections[guest].Primary == reporter {
					networks[guest] = append(networks[guest], r.Name)
				}
			}
		}
	}

	for _, guest := range slices.Sorted(maps.Keys(s.Protections)) {
		p := s.Protections[guest]
		if a, inspected := attached[guest]; inspected && p.Primary == host {
			networks[guest] = a.networks
		}
		for _, name := range networks[guest] {
			u := wanted[name]
			switch host {
			case p.Primary:
				u.guests = append(u.guests, guest)
				u.macs = append(u.macs, attached[guest].macs[name]...)
			case p.Backup:
				u.replicas = append(u.replicas, guest)
			}
			wanted[name] = u
		}
	}
	return wanted
}

// reported returns a host's last report about a network, or the zero value.
func reported(s core.State, host, name string) core.Part {
	for _, r := range s.Parts[host] {
		if r.Kind == core.NetworkPart && r.Name == name {
			return r.Part
		}
	}
	return core.Part{}
}
