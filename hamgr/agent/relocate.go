package agent

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// relocation is the move of one guest's disks out of disk_dir. It goes on when nobody asks how far it is.
type relocation struct {
	mu    sync.Mutex // guards what follows
	state client.DiskMove
	err   error
}

func (r *relocation) change(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// MoveDisks begins to move the disks of a guest that is not protected out of disk_dir, or says how far that is. The end is told once.
func (a *Agent) MoveDisks(ctx context.Context, name string, q client.DiskMoveRequest) (m client.DiskMove, err error) {
	if err := a.up(ctx); err != nil {
		return m, err
	}
	if value, begun := a.relocations.Load(name); begun && !q.Plan {
		r := value.(*relocation)
		r.change(func() { m, m.Disks, err = r.state, slices.Clone(r.state.Disks), r.err })
		if m.Done || err != nil {
			a.relocations.Delete(name)
		}
		return m, hosts.Refused(err)
	}
	s := a.node.Cluster.State()
	origins := s.Ended[name].Origins
	p, protected := s.Protections[name]
	if protected {
		origins = p.Origins
	}
	if !q.Plan {
		if protected {
			return m, client.Failure(client.CodeConflict, "hamgr unprotect --disks does both", "%s is protected, and its disks cannot move", name)
		}
		if err := a.awaitSettled(ctx, name, s.Index); err != nil { // its mirrors have ended then
			return m, err
		}
	}
	m = client.DiskMove{Domain: name, Node: a.node.Name}
	m.Disks, err = a.node.Libvirt.PlanRelocation(ctx, name, q.Dir, origins)
	if m.Done = len(m.Disks) == 0; err != nil || m.Done || q.Plan {
		return m, hosts.Refused(err)
	}
	r := &relocation{state: m}
	r.state.Disks = slices.Clone(m.Disks)
	if _, other := a.relocations.LoadOrStore(name, r); !other {
		a.work.Go(func() { a.relocate(r, name, m.Disks) })
	}
	return m, nil
}

func (a *Agent) relocate(r *relocation, name string, plan []client.MovedDisk) {
	for i, d := range plan {
		err := a.node.Libvirt.Relocate(a.ctx, name, d, func(done, total uint64) {
			r.change(func() { r.state.Disks[i].Copied, r.state.Disks[i].Total = done, total })
		})
		if err == nil {
			_, err = a.Disks(a.ctx, name, &client.DisksRequest{}) // some versions of libvirt leave its definition as it was
		}
		if err != nil {
			r.change(func() { r.err = fmt.Errorf("disk %s of %s was not moved to %s: %w", d.Target, name, d.To, err) })
			return
		}
		a.node.Libvirt.RemoveRelocated(a.ctx, d)
	}
	r.change(func() { r.state.Done = true })
}
