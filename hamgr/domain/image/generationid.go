package image

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// prepareRollback renews the VM generation ID of a guest that is off and will start from outdated images.
func prepareRollback(ctx context.Context, h *virt.Host, name string, last LastRun, thisHost string) error {
	report, err := CheckNewest(ctx, h, name, last, thisHost, false)
	if err != nil || report.Running || report.Problem() == "" {
		return err
	}
	return RenewGenerationID(ctx, h, name)
}

// RenewGenerationID gives a guest's definition a new VM generation ID, if it has one.
func RenewGenerationID(ctx context.Context, h *virt.Host, name string) error {
	text, t, err := h.ReadDefinition(ctx, name)
	if err != nil || !t.RenewGenerationID() {
		return err
	}
	return h.Redefine(ctx, name, text, t.String())
}
