package replica

import (
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// A claim that is short of space frees the least useful data first: unbootable copies that are not open, then the open
// seeds, snapshots and resyncs with a lower priority (storage.Claim), and last the bootable copies of its own guest.

// deleteUnbootable deletes one unfinished or failed copy on a file system that a claim outranks. own is the claim's guest,
// and open is the directory of the copy that it writes to, if there is one yet.
func (h *Host) deleteUnbootable(on storage.FileSystem, claim storage.Priority, own diskstore.Guest, open string) (deleted bool) {
	state := h.node.Cluster.State()
	guests, _ := h.node.Disks().Guests(state) // What cannot be listed stays.
	for rank := range claim {
		for _, g := range guests {
			p := state.Protections[g.Name]
			if rank != h.rankOf(p, g == own) {
				continue
			}
			copies, _ := h.copiesOf(g)
			for _, c := range copies {
				useless := c.Unfinished() || p.UUID == g.UUID && !protocol.Usable(c.State)
				closed := c.Dir != open && (g == own || h.idle(g.Name))
				if useless && closed && c.Info.Usage(on) > 0 && h.deleteCopy(h.ctx, c, c.UUID) {
					return true
				}
			}
		}
	}
	return false
}

// rankOf returns the priority of a guest's closed, unbootable copies. A guest has no use for those beside its open one.
func (h *Host) rankOf(p core.Protection, hasOpenCopy bool) storage.Priority {
	switch name := h.node.Name; {
	case hasOpenCopy:
	case p.Backup == name || p.Keeper == name:
		return storage.PriorityResync
	case p.Seed.Host == name:
		return storage.PrioritySeed
	}
	return storage.PriorityNone
}

// makeSpace frees the bytes that are missing for a whole copy in dir. Only a session deletes the guest's bootable copies
// for that, oldest first, and only if the new copy fits then. A bootable copy that it could not resume in dir is deleted
// in any case.
func (h *Host) makeSpace(hello wire.Hello, dir string, missing map[storage.FileSystem]uint64) error {
	if hello.Seed && len(missing) > 0 {
		return unix.ENOSPC
	}
	g := guestIn(hello)
	known := h.node.Cluster.State().DiskCopies(g.Name, g.UUID)
	copies, err := h.copiesOf(g)
	copies = slices.DeleteFunc(copies, func(c diskstore.Copy) bool { return c.Diverged || !protocol.Usable(c.State) })
	fits, wanted := true, map[string]bool{}
	for on, bytes := range missing {
		for _, c := range copies {
			if size := c.Info.Usage(on); bytes > 0 && size > 0 && protocol.MayDelete(c.Copy, known) {
				wanted[c.Dir], bytes = true, bytes-min(bytes, size)
			}
		}
		fits = fits && bytes == 0
	}
	for i, c := range copies {
		if (c.Dir == dir || fits && wanted[c.Dir]) && h.deleteCopy(h.ctx, c, c.UUID) && i == len(copies)-1 {
			h.reportStaleLost(g, "its stale replica was deleted to make space for a new copy")
		}
	}
	return err
}
