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
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// This file removes the libvirt definitions that guests leave behind when they move to another host. While a protected
// guest runs here, hamgr records its definition (definition.Record). Only recorded definitions are ever removed. A
// guest's owner is the host that has it now.

const (
	// ownerTimeout limits the check whether a guest's current host is reachable.
	ownerTimeout = 5 * time.Second
	// removalRetry is the time between two attempts to remove a definition.
	removalRetry = 10 * time.Second
)

// errOwnerUnreachable keeps a definition, because it may be all that is left of the guest.
var errOwnerUnreachable = errors.New("the guest's host is unreachable")

// protectionVersion identifies the state of a protection in which a guest's definition was last recorded.
type protectionVersion struct {
	uuid       string
	generation uint64
	phase      core.Phase
}

// reconcileDefinitions removes the libvirt definitions of guests that have moved to other hosts, so that each guest is
// defined only where it runs. protocol.DefinitionOf has the rules. here lists this host's domains by name. The work
// runs in the background, because it asks hosts that may be unreachable.
func (a *Agent) reconcileDefinitions(s core.State, here map[string]virt.Summary) {
	if !a.defining.CompareAndSwap(false, true) {
		return
	}
	a.work.Go(func() {
		defer a.defining.Store(false)
		errs := []error{a.labelDefinitions(s, here)}
		for name, p := range s.Protections {
			do, _ := protocol.DefinitionOf(a.node.Name, p.UUID, false, s)
			if do == protocol.NoteIt && here[name].Active {
				errs = append(errs, a.recordDefinition(name, p))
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
			_, err := a.removeStaleDefinition(a.ctx, s, names[uuid], uuid)
			if err != nil {
				a.askAgain[uuid] = time.Now().Add(removalRetry)
			}
			if !errors.Is(err, errOwnerUnreachable) {
				errs = append(errs, err)
			}
		}
		if err := errors.Join(errs...); err != nil && a.ctx.Err() == nil {
			a.node.Log.Warn("could not update the definitions of guests that have moved away; retrying", "err", err)
		}
	})
}

// labelDefinitions puts a warning into the title of each definition whose guest is protected on another host, and
// removes it from all others.
func (a *Agent) labelDefinitions(s core.State, here map[string]virt.Summary) (err error) {
	before := a.labelled
	a.labelled = map[virt.Summary]bool{}
	for name, d := range here {
		p := s.Protections[name]
		elsewhere := p.UUID == d.UUID && p.Primary != a.node.Name
		if was, known := before[d]; !known || was != elsewhere {
			if failure := a.node.Libvirt.LabelDefinition(a.ctx, name, elsewhere); failure != nil {
				if !errors.Is(failure, virt.ErrNoDomain) {
					err = failure
				}
				continue
			}
		}
		a.labelled[d] = elsewhere
	}
	return err
}

// recordDefinition records the definition of a guest that runs here. It does so again for each generation and phase,
// because hamgr itself changes the disks when it starts protecting a guest.
func (a *Agent) recordDefinition(name string, p core.Protection) error {
	now := protectionVersion{p.UUID, p.Generation, p.Phase}
	if a.noted[name] == now {
		return nil
	}
	err := definition.Record(a.ctx, a.node.Libvirt, name)
	if err == nil {
		a.noted[name] = now
	}
	return err
}

// removeStaleDefinition removes a recorded definition if the guest now belongs to another host, and reports whether the
// definition is gone. name is empty if libvirt no longer has it. The error is errOwnerUnreachable if the guest's host
// does not respond.
func (a *Agent) removeStaleDefinition(ctx context.Context, s core.State, name, uuid string) (gone bool, err error) {
	host := a.node.Libvirt
	if name == "" {
		return true, definition.CleanUp(ctx, host, uuid)
	}
	fate, err := a.fateOfDefinition(ctx, s, name, uuid)
	if fate == protocol.ItsUsers {
		return false, errors.Join(err, definition.Forget(host, uuid))
	}
	if fate != protocol.RemoveIt {
		return false, err
	}

	gone, err = definition.UndefineFormer(ctx, host, name, uuid)
	if gone {
		a.node.Log.Info("removed the definition of a guest that has moved away", "domain", name, "uuid", uuid)
	}
	return gone, err
}

// fateOfDefinition returns RemoveIt if a definition is stale, ItsUsers if hamgr must forget it, and otherwise LeaveIt. It
// changes nothing.
func (a *Agent) fateOfDefinition(ctx context.Context, s core.State, name, uuid string) (protocol.Definition, error) {
	recorded, made := definition.IsRecorded(a.node.Libvirt, uuid)
	if !recorded || a.mayHaveDiverged(uuid) {
		return protocol.LeaveIt, nil
	}

	switch do, owner := protocol.DefinitionOf(a.node.Name, uuid, made, s); do {
	case protocol.ItsUsers, protocol.RemoveIt:
		return do, nil
	case protocol.AskOwner:
		if used, err := a.isUsed(ctx, name); err != nil || used {
			return protocol.ItsUsers, err
		}
		if err := a.pingOwner(ctx, s.Nodes[owner], name); err != nil {
			return protocol.LeaveIt, fmt.Errorf("%w: %s: %w", errOwnerUnreachable, owner, err)
		}
		return protocol.RemoveIt, nil
	}
	return protocol.LeaveIt, nil
}

// isUsed reports whether a user has started the guest on this host, or migrated it here, since its protection ended. A
// copy that hamgr has yet to terminate does not count.
func (a *Agent) isUsed(ctx context.Context, name string) (bool, error) {
	if a.replicas.Has(name) || !a.settled(name, 1) {
		return false, nil
	}
	i, err := a.node.Libvirt.Inspect(ctx, name)
	if err != nil {
		return false, err
	}
	if !i.Running() && !i.Sleeps() {
		// hamgr terminates its copies with destroy, so these reasons show that a user has stopped the guest.
		return slices.Contains([]string{"shut down", "saved", "migrated"}, i.Reason), nil
	}
	marked, err := bufferqdisc.Left(node.Taps(i.NICs))
	return !marked, err
}

// pingOwner returns nil if the guest's current host responds, even if the guest has since been deleted there.
func (a *Agent) pingOwner(ctx context.Context, owner core.Node, name string) error {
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
