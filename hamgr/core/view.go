package core

import (
	"slices"
	"time"
)

// View is what the leader sees of the nodes at one moment. A function that is nil knows nothing, unless its comment says otherwise.
type View struct {
	Now time.Time
	// Self is the leader. While it is Isolated it receives no heartbeat, may itself be cut off, and decides nothing.
	Self     string
	Isolated bool
	// Dead reports whether a majority of the managers suspects the node, and why. A host that lives without its hamgr is dead
	// after a grace period, and so is one whose hamgr was restarted and has not registered.
	Dead func(node string) (dead bool, cause string)
	// HostSilence is the time since the last sign of life from the node's host, its kernel included; zero while there is any.
	HostSilence func(node string) time.Duration
	// Unheard is the time since the node's last heartbeat. Nil: all heartbeats arrive.
	Unheard func(node string) time.Duration
	// LeaseExpired reports that the node has no lease and will get none, so output that needs one has stopped (package lease, R4).
	LeaseExpired func(node string) bool
	// ProcessGone reports that the node's registered hamgr has ended, and its replicas with it: its port is closed, or another
	// process answers. The leader sees this before the state has it.
	ProcessGone func(node string) bool
	// Gone reports that a manager has been silent for so long that another host may vote in its place.
	Gone func(node string) bool
	// Released reports whether the node's heartbeats say that it runs the guest outside the cluster's control.
	Released func(node, uuid string) bool
	// Alive are the nodes that could take a replica now.
	Alive []string
	// MemoryFree is what each node can give to replicas, in bytes. A node without an entry has enough.
	MemoryFree map[string]uint64
	// HugePagesFree is the same for huge pages. It is used only for nodes that have an entry in MemoryFree.
	HugePagesFree func(node string) (free HugePages, known bool)
	// Unfit is the node's answer to Ask: why it cannot take the guest, or "" if it can. Nil: every node can.
	Unfit func(p Protection, node string) (why string, known bool)

	forecast bool // what happens in the end counts, so no guest waits for its dependencies
}

func (v View) alive(node string) bool        { return slices.Contains(v.Alive, node) }
func (v View) leaseExpired(node string) bool { return v.LeaseExpired != nil && v.LeaseExpired(node) }
func (v View) processGone(node string) bool  { return v.ProcessGone != nil && v.ProcessGone(node) }

func (v View) sinceHeartbeat(node string) time.Duration {
	if v.Unheard == nil {
		return 0
	}
	return v.Unheard(node)
}

func (v View) unfit(p Protection, node string) (why string, known bool) {
	if v.Unfit == nil {
		return "", true
	}
	return v.Unfit(p, node)
}
