package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
)

// A host that no longer receives a guest's writes has a stale replica (core.Spare). It stays bootable during a resync,
// and an operator can boot the guest from it if nothing newer is left.

// bootsFromCopy reports whether a host is to boot a guest from a copy in disk_dir if it has no open replica.
func bootsFromCopy(p core.Protection, host string) bool {
	return p.Primary == host && p.Recovery().BootsReplica() && p.Generation > 0
}

// loadCopy opens the copy from which a guest is to be booted, and returns nil if there is none. Unless it is a stale
// replica, an earlier process has kept it. It then has every acknowledged write, because output waited for its commits.
func (h *Host) loadCopy(p core.Protection) (*replica, error) {
	if !bootsFromCopy(p, h.node.Name) {
		return nil, nil
	}
	dir, stale := h.node.Disks().CopyDir(guestOf(p), p.Generation-1), p.BootsSpare(h.node.Name)
	if stale {
		if err := h.moveStale(p, dir); err != nil {
			return nil, err
		}
	}

	info := h.node.Disks().Inspect(dir)
	accepted := info.Altered && stale && p.Spare.Unclean // The operator knows that it may be corrupt.
	if info.Err != nil && !accepted || info.Hello == nil {
		return nil, info.Err
	}

	hello := *info.Hello
	if !stale && (!hello.Boot || hello.Generation != p.Generation-1) {
		return nil, nil // A power cut can leave the copy from before a resync here.
	}

	hello.Boot, hello.Generation = true, p.Generation-1
	disks, err := storage.Open(dir, storage.OpenOptions{Session: hello.Session, Disks: hello.Disks, Stale: stale})
	if err != nil {
		return nil, err
	}

	r := newReplica(h, hello)
	r.disks = disks
	return r, nil
}

// moveStale moves the copy that the cluster counts on to the directory of the guest's previous generation. If only a
// worse one is left, it withdraws the offer, and offerStale makes a new one for the operator to accept.
func (h *Host) moveStale(p core.Protection, to string) error {
	if _, err := os.Lstat(to); err == nil {
		return storage.Move(to, to) // This makes an earlier move durable.
	}
	dirs := h.dirsOf(p.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	h.endSnapshotsOf(p.Domain)
	c, copies, err := h.newestBootable(p)
	if p.Spare.Ran && errors.Is(err, diskstore.ErrNoCopy) {
		return nil // The guest ran from the user's own images, and is started from its definition.
	}
	if err != nil {
		return err
	}
	if p.Spare.Ran && !replacesPrimaryCopy(c, p.Spare) {
		return nil // A primary copy is started from its definition.
	}

	newerFailed := slices.ContainsFunc(copies, func(newer diskstore.Copy) bool {
		return newer.State == core.CopyFailed && newer.DirGeneration > c.DirGeneration
	})
	if c.State == core.CopyUnclean && !p.Spare.Unclean || newerFailed && c.Info.Until.Before(p.Spare.Of) {
		h.reportStaleLost(guestOf(p), errWorseCopy.Error())
		return errWorseCopy
	}
	h.removeSeedsOf(c, copies)
	return storage.Move(c.Dir, to)
}

var errWorseCopy = errors.New("the only copy that is left is older than expected, or is not crash-consistent")

// replacesPrimaryCopy reports whether c is a replica that was made from the disks that the guest ran from on this host.
func replacesPrimaryCopy(c diskstore.Copy, ran core.Spare) bool {
	return c.Role == core.RoleReplica && (c.Info.Commit.IsHandover() || c.Info.Until.After(ran.Of))
}

// maxRereads limits how often a failover tries again to read its copy, once a second.
const maxRereads = 60

// load opens the copy in disk_dir from which the guest is to be booted. After a failed read, and while its pool is not
// mounted, the order stays in force, because the copy may have every acknowledged write.
func (s *slot) load(p core.Protection) {
	s.endSeed()
	s.become(opening, nil)
	r, err := s.host.loadCopy(p)
	if r != nil {
		s.become(waiting, r)
		return
	}
	defer s.become(empty, nil)

	if err != nil && !errors.Is(err, fs.ErrNotExist) && s.awaitCopy(p, err) {
		return
	}
	s.rereads = 0
	s.finished.Store(p.Generation)
}

// awaitCopy waits before another attempt to read the copy, and returns false if there is to be none. The guest's events
// say why it waits, and why it gives up.
func (s *slot) awaitCopy(p core.Protection, cause error) (again bool) {
	if s.rereadsOf != p.Generation {
		s.rereadsOf, s.rereads = p.Generation, 0
	}
	s.rereads++

	_, failedRead := errors.AsType[*fs.PathError](cause)
	mayPass := storage.IsUnmounted(cause) || failedRead && !errors.Is(cause, storage.ErrBroken)
	if !mayPass || s.rereads > maxRereads {
		s.reportTrouble(p, fmt.Sprintf("%s cannot boot it from its copy: %v", p.Primary, cause))
		return false
	}
	if s.rereads == 1 {
		s.reportTrouble(p, fmt.Sprintf("%s waits up to %d s for its copy: %v", p.Primary, maxRereads, cause))
	}
	_ = wait.Sleep(s.host.ctx, time.Second) // The caller notices that the host is closed.
	return true
}

// reportTrouble adds an event to the failover. It waits briefly, so that the event precedes the failover's result.
func (s *slot) reportTrouble(p core.Protection, cause string) {
	n := s.host.node
	n.Log.Warn("the guest cannot be booted from this host's copy", "domain", p.Domain, "cause", cause)

	ctx, cancel := context.WithTimeout(s.host.ctx, reportHeadStart)
	defer cancel()
	c := core.Command{Kind: core.Trouble, Domain: p.Domain, Generation: p.Generation, Cause: cause}
	_ = n.Propose(ctx, c) // The log has the cause too.
}
