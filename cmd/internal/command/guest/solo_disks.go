package guest

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// checkDisks refuses to run the command if it would find outdated disks of the guest. It warns if it might.
func (j *soloJob) checkDisks(ctx context.Context, node string, p core.Protection) error {
	const override = ", or pass --ignore-outdated-disks"
	if p.OlderDisks != "" {
		return apiv1.Failure(apiv1.CodeConflict, "see hamgr disks "+shell.Arg(p.Domain)+override,
			"the command could see outdated disks of %s: %s", p.Domain, p.OlderDisks)
	}
	if p.Shared != "" && !p.CopyShared {
		fmt.Fprintf(j.ErrOut, "warning: the shared images of %s lack all writes since it was protected, which are in "+
			"overlays on %s; virsh domblklist shows the current files\n", p.Domain, p.Primary)
	}
	// Local files matter only on a cluster host other than the guest's own, and only if the guest has writable disks.
	if j.ClientOnly || j.URL != "" || node == p.Primary || !p.Disks {
		return nil
	}
	outdated, err := j.outdatedCopy(ctx, node, p)
	if err != nil || outdated == "" {
		return err
	}
	return apiv1.Failure(apiv1.CodeConflict, "run the command on "+p.Primary+override,
		"%s is on %s, and the command would see %s on this host", p.Domain, p.Primary, outdated)
}

// outdatedCopy describes what a guest that runs elsewhere has left on this host. It is empty if there is nothing.
func (j *soloJob) outdatedCopy(ctx context.Context, node string, p core.Protection) (string, error) {
	for _, origin := range p.Origins {
		if _, err := os.Stat(origin.Path); err == nil && (p.Shared == "" || p.CopyShared) {
			return "its outdated image " + origin.Path, nil
		}
	}
	guests, err := j.AllGuests(ctx)
	if slices.ContainsFunc(guests, func(g apiv1.HostGuest) bool { return g.Node == node && g.UUID == p.UUID }) {
		return "its outdated definition", nil
	}
	return "", err
}
