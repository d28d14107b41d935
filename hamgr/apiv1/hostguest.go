package apiv1

// HostGuest is a guest on one host, whether it is protected or not.
type HostGuest struct {
	Domain      string `json:"domain"`
	Node        string `json:"node"`
	UUID        string `json:"uuid"`
	MemoryBytes uint64 `json:"memory_bytes"`
	Running     bool   `json:"running"` // also true while it is paused
	Protected   bool   `json:"protected"`
	Snapshots   int    `json:"snapshots,omitempty"` // the number of its libvirt snapshots on this host
	Autostart   *bool  `json:"autostart,omitempty"` // libvirt's setting, if it is known

	LastKnown bool         `json:"last_known,omitempty"` // its host does not respond, so this is an earlier answer
	Verdict   GuestVerdict `json:"verdict,omitzero"`     // only of a running guest that is not protected
}

// Assess sets the verdict. The Status has those of the protected guests.
func (g *HostGuest) Assess() {
	switch {
	case g.Protected || !g.Running:
	case g.LastKnown:
		g.Verdict = GuestVerdict{
			Condition: GuestMayBeDown, Text: "may be down (unprotected)", Tone: ToneBad,
			Why: "it was running on " + g.Node + ", which does not respond",
		}
	default:
		g.Verdict = GuestVerdict{Condition: GuestUnprotected, Text: string(GuestUnprotected), Tone: ToneQuiet}
	}
}

// SnapshotWarning says what a move or a failover does to the guest's libvirt snapshots. It is empty if there are none.
func (g HostGuest) SnapshotWarning() string {
	if g.Snapshots == 0 {
		return ""
	}
	return "the libvirt snapshots of " + g.Domain + " stay on " + g.Node + " with its current images, " +
		"so hamgr snapshot needs that host, and moves the guest back to it (hamgr backup and hamgr rollback work on all hosts)"
}
