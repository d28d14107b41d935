package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// stop powers off the copy that an operator has rejected. An orderly shutdown would let it acknowledge more writes.
func (t *timelines) stop(ctx context.Context, name string, p core.Protection) error {
	guest, runs, err := t.libvirt.Stray(ctx, name)
	if err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return fmt.Errorf("stop the rejected copy: %w", err)
	}
	if !runs || guest.UUID != p.UUID {
		return nil
	}
	if !t.node.Cluster.State().Protections[name].MustStopOn(t.node.Name) { // p may be as old as the pass.
		return nil
	}

	t.node.Log.Warn("stopping the guest because the operator chose another copy", "domain", name, "host", p.Chosen)
	if err := t.libvirt.Destroy(ctx, name); err != nil && !errors.Is(err, virt.ErrNoDomain) {
		return fmt.Errorf("stop the rejected copy: %w", err)
	}
	return nil
}
