package agent

import (
	"context"
	"fmt"
	"maps"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// libvirt cannot start a guest or its standby while another domain has its name or its UUID. If that is a definition
// which hamgr has left behind, the host counts as suitable, and removes the definition when it receives a replica.

// namesake is a domain of this host that has either the name or the UUID of a guest.
type namesake struct {
	virt.Summary
	name string
}

// staleNamesakes returns the namesakes of a guest, or an error with advice unless hamgr may remove all of them. It
// changes nothing.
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
