package protocol

import "github.com/hamgr/hamgr/hamgr/core"

// Change is what a host's hamgr has changed for a guest that is the host's own, and what has to be known to take that back without the cluster.
type Change struct {
	UUID      string `json:"uuid"`
	Autostart bool   `json:"autostart,omitempty"` // libvirt was to start it with the host, and is not while hamgr sees to that
	Copied    bool   `json:"copied,omitempty"`    // it may run on another host. Without this it surely runs nowhere else
}

// ChangesOf are those of a node, by domain. before is what was known: a guest that has had a copy elsewhere may be started there, whatever has
// become of its replica since.
func ChangesOf(node string, s core.State, before map[string]Change) map[string]Change {
	next := map[string]Change{}
	for name, e := range s.Ended {
		if e.Primary == node && e.Autostart {
			next[name] = Change{UUID: e.UUID, Autostart: true}
		}
	}
	for name, p := range s.Protections {
		delete(next, name)
		if Has(node, p) {
			old := before[name]
			next[name] = Change{p.UUID, p.Autostart, old.Copied && old.UUID == p.UUID || startsElsewhere(p)}
		}
	}
	return next
}

// startsElsewhere says that another host has, or has had, what it needs to run the guest.
func startsElsewhere(p core.Protection) bool {
	alone := p.Phase == core.Solo || p.Phase == core.Off
	return !alone || p.OutputFenced || p.Backup+p.Former+p.Keeper+p.Newest+p.Spare.Node != "" || p.OnLoss == core.OnLossRestart
}
