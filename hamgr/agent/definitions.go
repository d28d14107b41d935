package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

const (
	// ownerTimeout bounds the question whether a guest's host is there.
	ownerTimeout = 5 * time.Second
	// askAgain is the time between two attempts to remove a definition.
	askAgain = 10 * time.Second
)

// errOwnerAway: the definition here may be all that is left of a guest.
var errOwnerAway = errors.New("the guest's host is unreachable")

// notedFor is for which order the definition of a guest was noted.
type notedFor struct {
	uuid       string
	generation uint64
	phase      core.Phase
}

// careForDefinitions sees to it that libvirt has a guest once, where it is, after it has moved: see protocol.DefinitionOf. It works beside
// the caller, as the hosts that it asks may be out of reach.
func (a *Agent) careForDefinitions(s core.State, here map[string]virt.Summary) {
	if !a.defining.CompareAndSwap(false, true) {
		return
	}
	a.work.Go(func() {
		defer a.defining.Store(false)
		var errs []error
		for name, p := range s.Protections {
			if do, _ := protocol.DefinitionOf(a.node.Name, p.UUID, false, s); do == protocol.NoteIt && here[name].Active {
				errs = append(errs, a.noteDefinition(name, p))
			}
		}
		names := map[string]string{}
		for name, d := range here {
			names[d.UUID] = name
		}
		for _, uuid := range definition.Recorded(a.node.Libvirt) {
			if time.Now().Before(a.askAgain[uuid]) {
				continue
			}
			delete(a.askAgain, uuid)
			_, err := a.tidyDefinition(a.ctx, s, names[uuid], uuid)
			if err != nil {
				a.askAgain[uuid] = time.Now().Add(askAgain)
			}
			if !errors.Is(err, errOwnerAway) {
				errs = append(errs, err)
			}
		}
		if err := errors.Join(errs...); err != nil && a.ctx.Err() == nil {
			a.node.Log.Warn("could not remove the definitions of guests that have moved away; retrying", "err", err)
		}
	})
}

// noteDefinition does it once for each order: hamgr itself changes the disks when it begins to protect a guest.
func (a *Agent) noteDefinition(name string, p core.Protection) error {
	now := notedFor{p.UUID, p.Generation, p.Phase}
	if a.noted[name] == now {
		return nil
	}
	err := definition.Record(a.ctx, a.node.Libvirt, name)
	if err == nil {
		a.noted[name] = now
	}
	return err
}

// tidyDefinition removes a definition that this host has noted, if the guest is elsewhere, and says whether it is gone. name is empty if
// there is none. Errors: errOwnerAway.
func (a *Agent) tidyDefinition(ctx context.Context, s core.State, name, uuid string) (gone bool, err error) {
	host := a.node.Libvirt
	if name == "" {
		return true, definition.CleanUp(ctx, host, uuid)
	}
	noted, made := definition.IsRecorded(host, uuid)
	if !noted || a.mayHaveDiverged(uuid) {
		return false, nil
	}
	switch do, owner := protocol.DefinitionOf(a.node.Name, uuid, made, s); do {
	case protocol.ItsUsers:
		return false, definition.Forget(host, uuid)
	case protocol.AskOwner:
		if used, err := a.isUsed(ctx, name); err != nil || used {
			return false, errors.Join(err, definition.Forget(host, uuid))
		}
		if err := a.askOwner(ctx, s.Nodes[owner], name); err != nil {
			return false, fmt.Errorf("%w: %s: %w", errOwnerAway, owner, err)
		}
	case protocol.RemoveIt:
	default:
		return false, nil
	}
	gone, err = definition.UndefineFormer(ctx, host, name, uuid)
	if gone {
		a.node.Log.Info("removed the definition of a guest that has moved away", "domain", name, "uuid", uuid)
	}
	return gone, err
}

// isUsed says that somebody has started a guest here after its protection, or has migrated it here. A copy that hamgr has yet to end is none of that.
func (a *Agent) isUsed(ctx context.Context, name string) (bool, error) {
	if a.backups.Has(name) || !a.settled(name, 1) {
		return false, nil
	}
	i, err := a.node.Libvirt.Inspect(ctx, name)
	if err != nil {
		return false, err
	}
	if !i.Running() && !i.Sleeps() {
		return slices.Contains([]string{"shut down", "saved", "migrated"}, i.Reason), nil // hamgr destroys
	}
	marked, err := bufferqdisc.Left(node.Taps(i.NICs))
	return !marked, err
}

// askOwner returns no error if the host that has a guest is there. Whether its user has deleted the guest since does not matter.
func (a *Agent) askOwner(ctx context.Context, owner core.Node, name string) error {
	if owner.Name == "" {
		return errors.New("it is not a node of this cluster")
	}
	ctx, cancel := context.WithTimeout(ctx, ownerTimeout)
	defer cancel()
	if _, err := a.node.Host(owner).Definition(ctx, name); !errors.Is(err, virt.ErrNoDomain) {
		return err
	}
	return nil
}

// freeName sees to it that libvirt can have a guest here: no other one has its name, and it has no other name. What hamgr has left of former
// guests goes.
func (a *Agent) freeName(ctx context.Context, g apiv1.GuestNeeds) error {
	here, err := a.node.Libvirt.List(ctx)
	if err != nil {
		return err
	}
	for name, d := range here {
		if (name == g.Domain) == (d.UUID == g.UUID) {
			continue
		}
		gone, err := a.tidyDefinition(ctx, a.agreed(), name, d.UUID)
		if gone {
			continue
		}
		what, keep := fmt.Sprintf("%s has another domain named %s (UUID %s)", a.node.Name, g.Domain, d.UUID), "rename it (virsh domrename)"
		if d.UUID == g.UUID {
			keep = "redefine it without its <uuid>"
			what = fmt.Sprintf("%s has %s under another name, %s (UUID %s)", a.node.Name, g.Domain, name, d.UUID)
		}
		if err != nil {
			what += fmt.Sprintf(", which hamgr could not remove (%v)", err)
		}
		if d.Active {
			return fmt.Errorf("%s, and that domain is running; shut it down, then remove it or %s", what, keep)
		}
		return fmt.Errorf("%s; if it is not needed, run virsh undefine --nvram %s on %s, otherwise %s", what, d.UUID, a.node.Name, keep)
	}
	return nil
}
