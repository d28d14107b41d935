package guest

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// copyBeginsWithin is how long the leader may take to begin the copy of a guest that is off.
const copyBeginsWithin = core.OffSettleTime + 15*time.Second

// awaitSecondCopy waits until the replica of a guest that is off has followed a change of its disks. before is the
// protection before that change. The change has succeeded in any case, so a failure is only a warning.
func (j *soloJob) awaitSecondCopy(ctx context.Context, before core.Protection) {
	if before.Spare.Node == "" {
		return
	}
	unfinished := func(core.Protection) error {
		return apiv1.Failure(apiv1.CodeFailed, "", "its replica is not up to date yet")
	}
	beginning, cancel := context.WithTimeout(ctx, min(copyBeginsWithin, j.timeout))
	defer cancel()
	p, err := j.AwaitGuest(beginning, before, unfinished, func(p apiv1.ProtectionStatus) (bool, error) {
		return p.Generation > before.Generation || p.Phase != core.Off, nil
	})
	if err == nil {
		copying, cancel := j.WithCopyTimeout(ctx, j.guest, j.timeout, nil)
		defer cancel()
		narrate := j.NewNarrator()
		_, err = j.AwaitGuest(copying, p, unfinished, func(p apiv1.ProtectionStatus) (bool, error) {
			if p.Transfer.Problem != "" {
				return true, apiv1.Failure(apiv1.CodeFailed, "", "%s", p.Transfer.Failure())
			}
			if p.Transfer.Active() {
				narrate(j.guest + ": " + p.Seeding())
			}
			return p.Spare.Complete || p.Phase != core.Off, nil
		})
	}
	if err != nil {
		fmt.Fprintf(j.ErrOut, "warning: %s has only one current copy: %v; %s\n", j.guest, err, command.SeeExplain(j.guest))
	}
}
