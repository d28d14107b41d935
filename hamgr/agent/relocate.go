package agent

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/shell"
)

// moveID identifies a move of a guest's disks.
type moveID struct {
	dir        string // the destination
	protection uint64 // Ended.Index of the guest's last protection; a later one can put its disks back into disk_dir
}

// relocation is the move of one guest's disks out of disk_dir. It continues whether or not a client follows it.
type relocation struct {
	id moveID

	mu    sync.Mutex // guards what follows
	state apiv1.DiskMove
	err   error
}

func (r *relocation) change(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// MoveDisks starts moving the disks of an unprotected guest out of disk_dir, or returns the progress of that move. The
// result of a move is returned once, and only to a request for the same directory.
func (a *Agent) MoveDisks(ctx context.Context, name string, q apiv1.DiskMoveRequest) (m apiv1.DiskMove, err error) {
	if err := a.up(ctx); err != nil {
		return m, err
	}
	s := a.node.Cluster.State()
	id := moveID{dir: filepath.Clean(q.Dir), protection: s.Ended[name].Index}
	origins := s.Ended[name].Origins
	p, protected := s.Protections[name]
	if protected {
		origins = p.Origins
	}
	if !q.Plan {
		if protected {
			advice := fmt.Sprintf("run hamgr unprotect %s --disks %s", shell.Arg(name), shell.Arg(q.Dir))
			return m, apiv1.Failure(apiv1.CodeConflict, advice, "cannot move the disks of %s while it is protected", name)
		}
		if m, found, err := a.followMove(name, id); found {
			return m, err
		}
		if err := a.awaitSettled(ctx, name, s.Index); err != nil { // its mirrors have ended then
			return m, err
		}
	}
	m = apiv1.DiskMove{Domain: name, Node: a.node.Name}
	m.Disks, err = image.PlanRelocation(ctx, a.node.Libvirt, name, q.Dir, origins)
	if m.Done = len(m.Disks) == 0; err != nil || m.Done || q.Plan {
		return m, hosts.Refused(err)
	}
	r := &relocation{id: id, state: m}
	r.state.Disks = slices.Clone(m.Disks)
	if other, lost := a.relocations.LoadOrStore(name, r); !lost {
		a.work.Go(func() { a.relocate(r, name, m.Disks) })
	} else if other := other.(*relocation); other.id != id {
		return apiv1.DiskMove{}, moveInProgress(name, other.id.dir)
	}
	return m, nil
}

// followMove returns the state of the move with that id. It discards the result of any other move, and returns an error
// while another move is in progress.
func (a *Agent) followMove(name string, id moveID) (m apiv1.DiskMove, found bool, err error) {
	value, exists := a.relocations.Load(name)
	if !exists {
		return m, false, nil
	}
	r := value.(*relocation)
	r.change(func() { m, m.Disks, err = r.state, slices.Clone(r.state.Disks), r.err })
	over := m.Done || err != nil
	if over {
		a.relocations.CompareAndDelete(name, r)
	}
	switch {
	case r.id == id:
		return m, true, hosts.Refused(err)
	case over:
		return apiv1.DiskMove{}, false, nil
	}
	return apiv1.DiskMove{}, true, moveInProgress(name, r.id.dir)
}

func moveInProgress(name, dir string) error {
	advice := fmt.Sprintf("run hamgr disks %s --move %s to wait for that move", shell.Arg(name), shell.Arg(dir))
	return apiv1.Failure(apiv1.CodeConflict, advice, "the disks of %s are already being moved to %s", name, dir)
}

func (a *Agent) relocate(r *relocation, name string, plan []apiv1.MovedDisk) {
	for i, d := range plan {
		err := image.Relocate(a.ctx, a.node.Libvirt, name, d, func(done, total uint64) {
			r.change(func() { r.state.Disks[i].Copied, r.state.Disks[i].Total = done, total })
		})
		if err == nil {
			_, err = a.Disks(a.ctx, name, &apiv1.DisksRequest{}) // some versions of libvirt leave its definition as it was
		}
		if err != nil {
			r.change(func() { r.err = fmt.Errorf("move disk %s of %s to %s: %w", d.Target, name, d.To, err) })
			return
		}
		image.RemoveRelocated(a.ctx, a.node.Libvirt, d)
	}
	r.change(func() { r.state.Done = true })
}
