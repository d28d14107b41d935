package replica

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
)

// This file finds an existing copy that the next session or seed can continue, and opens it.

// reusableCopies returns the guest's copies that may be continued. The others stay as they are.
func (h *Host) reusableCopies(p *plan) (reusable []diskstore.Copy, _ error) {
	hello, dir := p.hello, p.dir
	copies, err := h.copiesOf(guestIn(hello))
	if err != nil {
		return nil, err
	}

	differed := h.node.Cluster.State().Protections[hello.Domain].Mismatch != ""
	for _, c := range copies {
		switch err := h.checkPools(c); {
		case err != nil && c.Dir == dir: // A new copy would have to delete it.
			return nil, err
		case err != nil:
			h.node.Log.Info("an older copy cannot be reused", "domain", hello.Domain, "dir", c.Dir, "cause", err)
			p.passOver(c, unusable("the storage of the copy on %s was unavailable%s", h.node.Name, detail(err)))
		case c.Role != core.RoleReplica:
			p.passOver(c, whyNotResumed(h.node.Name, c, hello, nil))
		case c.State != core.CopyFailed && c.Info.Commit.Session != "" && !p.liesOn(c):
			if c.Dir == dir { // The image may only be out of reach.
				return nil, errors.New("the image below the replica is unavailable")
			}
			p.passOver(c, unusable("the image below the copy on %s %s", h.node.Name, h.whyNotABase(c)))
		case p.flattenedInVain(c):
		case c.Diverged && differed: // A dirty bitmap does not list the differences, which may be the right data.
			p.passOver(c, unusable("the copy on %s had differed from the guest's disks, and is kept", h.node.Name))
		case !p.mustContinue(c) && p.outplaced(c):
			p.passOver(c, unusable("the copy on %s was not in the pools of the guest's disks", h.node.Name))
		case !p.reuses(c):
			p.passOver(c, unusable("%s lacked the space to update its copy, or had failed to do so", h.node.Name))
		default:
			reusable = append(reusable, c)
		}
	}
	return reusable, nil
}

// reuseCopy moves a copy to the plan's directory and opens it. It prefers one that the primary can bring up to date
// from a dirty bitmap, and otherwise continues the latest unfinished one. It returns no disks if a new copy is needed.
func (h *Host) reuseCopy(p *plan) (*storage.Disks, protocol.Resync, error) {
	hello, dir := p.hello, p.dir
	dirs := h.dirsOf(hello.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	h.endSnapshotsOf(hello.Domain)
	if hello.Off && p.current().Bootable() { // The primary has restarted before it could report that copy.
		return nil, "", errors.New("it has been copied in this generation before")
	}
	copies, err := h.reusableCopies(p)
	if err != nil {
		return nil, "", err
	}

	resume := &storage.Resume{Known: hello.Known, Dir: dir, Last: hello.Last}
	for _, c := range slices.Backward(copies) {
		if len(hello.Known) == 0 || c.State == core.CopyFailed || c.State == core.CopyUnknown {
			p.passOver(c, whyNotResumed(h.node.Name, c, hello, nil))
			continue
		}
		options := storage.OpenOptions{Session: hello.Session, Disks: hello.Disks, Resume: resume}
		disks, err := storage.Open(c.Dir, options)
		switch {
		case err == nil && hello.Last:
			return disks, protocol.ResyncTail, nil
		case err == nil || errors.Is(err, unix.ENOSPC): // A new copy would replace one that only waits for space.
			return disks, protocol.ResyncBitmap, err
		}
		h.node.Log.Info("a bitmap resync is not possible", "domain", hello.Domain, "cause", err)
		p.passOver(c, whyNotResumed(h.node.Name, c, hello, err))
	}
	if hello.Last {
		return nil, "", errors.New("the replica that the guest's last writes belong to is no longer usable")
	}

	for _, c := range slices.Backward(copies) {
		if c.State != core.CopyInconsistent || !protocol.MayDelete(c.Copy, p.known) || len(hello.Disks) == 0 {
			continue
		}
		disks, err := storage.ContinueDisks(c.Dir, dir, hello.Session, hello.Disks, p.bases...)
		if err == nil {
			return disks, protocol.ResyncResume, nil
		}
		h.node.Log.Info("an unfinished copy cannot be continued", "domain", hello.Domain, "cause", err)
	}
	return nil, protocol.ResyncFull, nil
}
