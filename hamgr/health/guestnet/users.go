package guestnet

import (
	"maps"
	"net"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

// users are the guests that depend on a network of this host, in alphabetical order.
type users struct {
	guests, replicas []string
	running          []string           // the guests that run, and whose interface is known
	macs             []net.HardwareAddr // of the guests' interfaces in this network
	owners           []string           // the guest of each of macs
	nics             []hostnet.NIC      // from which broadcasts are sent; a filtered one only if there is no other
	backups          []string           // the backup host of each running guest that has one, in no order
}

func (u users) none() bool { return len(u.guests)+len(u.replicas) == 0 }

// addInterface notes a local guest's interface, if it is known and the guest runs.
func (u *users) addInterface(p core.Protection, nic hostnet.NIC) {
	switch {
	case !running(p) || nic.Bridge == "":
		return
	case p.Suspended: // Its output is held, but other guests can test its backup host.
	case len(u.nics) == 0 || u.nics[0].Filtered:
		u.nics = []hostnet.NIC{nic}
	case !nic.Filtered:
		u.nics = append(u.nics, nic)
	}
	u.running = append(u.running, p.Domain)
	if p.Phase != core.Solo {
		u.backups = append(u.backups, p.Backup)
	}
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
				u.addInterface(p, attached[guest].nics[name])
				for _, mac := range attached[guest].macs[name] {
					u.macs, u.owners = append(u.macs, mac), append(u.owners, guest)
				}
			case p.Backup:
				u.replicas = append(u.replicas, guest)
			}
			wanted[name] = u
		}
	}
	return wanted
}

// reported returns a host's last report about a network, or the zero value.
func reported(s core.State, host, name string) core.PartRecord {
	for _, r := range s.Parts[host] {
		if r.Kind == core.NetworkPart && r.Name == name {
			return r
		}
	}
	return core.PartRecord{}
}
