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
}

// SnapshotWarning says what a move or a failover does to the guest's libvirt snapshots. It is empty if there are none.
func (g HostGuest) SnapshotWarning() string {
	if g.Snapshots == 0 {
		return ""
	}
	return "the libvirt snapshots of " + g.Domain + " stay on " + g.Node + " with its current images, " +
		"and cannot be used on another host (hamgr backup and hamgr rollback work on all hosts)"
}
