package protocol

import "github.com/hamgr/hamgr/hamgr/core"

// Change is what hamgr has changed on a host for one of its guests, and what is needed to undo that without the
// cluster.
type Change struct {
	UUID string `json:"uuid"`
	// Autostart means that hamgr has turned off libvirt's autostart, and starts the guest itself instead.
	Autostart bool `json:"autostart,omitempty"`
	// Copied means that the guest may be running on another host. If it is false, the guest certainly is not.
	Copied bool `json:"copied,omitempty"`
}

// ChangesOf returns the changes of a node, indexed by guest name. before is the previous result. It is needed because a
// guest that once had a copy on another host may be started there, even if its replica was given up since.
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

// startsElsewhere reports whether another host has, or once had, what it needs to run the guest.
func startsElsewhere(p core.Protection) bool {
	alone := p.Phase == core.Solo || p.Phase == core.Off
	hasCopy := p.Backup+p.Former+p.Keeper+p.Newest+p.Spare.Node != ""
	return !alone || p.OutputFenced || hasCopy || p.OnLoss == core.OnLossRestart
}
