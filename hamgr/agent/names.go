package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/hamgr/hamgr/hamgr/agent/internal/replica"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// libvirt cannot start a guest or its standby while another domain has its name or its UUID. If that is a definition
// which hamgr has left behind, the host counts as suitable, and removes the definition when it receives a replica.

var _ replica.NameFreer = (*Agent)(nil)

// namesake is a domain of this host that has either the name or the UUID of a guest.
type namesake struct {
	virt.Summary
	name string
}

// staleNamesakes returns the namesakes of a guest, or an error with advice unless hamgr may remove all of them. It changes
// nothing.
func (a *Agent) staleNamesakes(ctx context.Context, guest, uuid string) (stale []namesake, err error) {
	here, err := a.node.Libvirt.List(ctx)
	if err != nil {
		return nil, err
	}
	for name, summary := range here {
		if (name == guest) == (summary.UUID == uuid) {
			continue
		}
		d := namesake{summary, name}
		if removable, err := a.local.IsStaleDefinition(ctx, a.agreedWithout(guest), name, d.UUID); !removable {
			return nil, a.nameConflict(guest, d, err)
		}
		stale = append(stale, d)
	}
	return stale, nil
}

// agreedWithout returns the state without the protection of a guest. The definition that a renamed guest had under its
// former name belongs to its former protection, and must stay removable after the new one has begun.
func (a *Agent) agreedWithout(guest string) core.State {
	s := a.agreed()
	s.Protections = maps.Clone(s.Protections)
	delete(s.Protections, guest)
	return s
}

// FreeName removes the stale definitions that have the name or the UUID of a guest, before this host receives its replica.
// It fails if any other domain has them. xml is the guest's definition on its primary.
func (a *Agent) FreeName(ctx context.Context, guest, uuid, xml string) error {
	stale, err := a.staleNamesakes(ctx, guest, uuid)
	if err != nil {
		return err
	}
	for _, d := range stale {
		if gone, err := a.local.RemoveStaleDefinition(ctx, a.agreedWithout(guest), d.name, d.UUID); !gone {
			return a.nameConflict(guest, d, err)
		}
	}

	// The guest's own definition may date from a version of hamgr that kept no records.
	here, err := a.node.Libvirt.Inspect(ctx, guest)
	if err == nil && here.PID == 0 {
		err = definition.RecordLegacy(ctx, a.node.Libvirt, guest, xml)
	}
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		a.node.Log.Info("could not record the definition of a guest that runs on another host", "domain", guest, "err", err)
	}
	return nil
}

// nameConflict describes a namesake that stays. cause may be nil.
func (a *Agent) nameConflict(guest string, d namesake, cause error) error {
	what := fmt.Sprintf("%s has another domain named %s (UUID %s)", a.node.Name, guest, d.UUID)
	keep := "rename it (virsh domrename)"
	if d.name != guest {
		what = fmt.Sprintf("%s has %s under another name, %s (UUID %s)", a.node.Name, guest, d.name, d.UUID)
		keep = "redefine it without its <uuid>"
	}
	if cause != nil {
		what += fmt.Sprintf(", which hamgr cannot remove (%v)", cause)
	}

	if d.Active {
		return fmt.Errorf("%s, and that domain is running; shut it down, then remove it or %s", what, keep)
	}
	return fmt.Errorf("%s; if it is not needed, run virsh undefine --nvram %s on %s, otherwise %s", what, d.UUID,
		a.node.Name, keep)
}
