package replica

import (
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
)

// Has reports whether this host has a replica of a guest, even if that is being restored or released.
func (h *Host) Has(name string) bool { return h.replicas()[name] != nil }

// Empty reports whether this host has no replicas.
func (h *Host) Empty() bool { return len(h.replicas()) == 0 }

// idle reports whether the slot of a guest leaves its copies in disk_dir alone.
func (h *Host) idle(name string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.slots[name] == nil || h.slots[name].state == empty
}

// replicas returns all replicas by guest. They are not borrowed, so the caller may only read their descriptions.
func (h *Host) replicas() map[string]*replica {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string]*replica{}
	for name, s := range h.slots {
		if s.replica != nil {
			all[name] = s.replica
		}
	}
	return all
}

// BootedWith returns the XML of the other guests that this host would boot if the given primary host failed.
func (h *Host) BootedWith(domain, primary string) (list []string) {
	for name, r := range h.replicas() {
		if r.hello.Boot && r.hello.Primary == primary && name != domain {
			list = append(list, r.current().DomainXML)
		}
	}
	return list
}

// Stats returns the size of each replica's disks, and the progress of its seed.
func (h *Host) Stats() map[string]apiv1.Stats {
	stats := map[string]apiv1.Stats{}
	for name, r := range h.replicas() {
		stats[name] = apiv1.Stats{ReplicaDisk: r.size(), Seed: r.seeder.Progress(), ReplicaInUse: h.hasSnapshotOf(name)}
	}
	return stats
}

// size returns the bytes in the replica's files. It adds an estimate for the owner's images below them, because plans
// take the result for the size of the next copy.
func (r *replica) size() uint64 {
	bytes := image.Usage(r.diskDir())
	for _, disk := range r.hello.Disks {
		if storage.IsOwnOverlay(storage.ImageIn(r.diskDir(), disk.Target)) {
			bytes += disk.Allocated
		}
	}
	return bytes
}
