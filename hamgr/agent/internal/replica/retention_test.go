package replica

import (
	"context"
	"os"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// The replica is deleted only if the guest's host confirms that it still has the disks.
func TestSafetyForcedUnprotectKeepsTheReplica(t *testing.T) {
	kept := []core.CopyState{core.CopyOutdated}
	for name, owner := range map[string]struct {
		disk apiv1.DiskFile
		err  error
		want []core.CopyState
	}{
		"unreachable": {err: os.ErrDeadlineExceeded, want: kept},
		"disk gone":   {disk: apiv1.DiskFile{Gone: true}, want: kept},
		"confirmed":   {},
	} {
		t.Run(name, func(t *testing.T) {
			c, s := newSite(t)
			disks := func(context.Context, string, *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
				return apiv1.GuestDisks{Disks: []apiv1.DiskFile{owner.disk}}, owner.err
			}
			c.node.Host = func(core.Node) hosts.Host { return hosts.Host{Disks: disks} }
			c.apply(core.Command{Kind: core.Unprotect})
			must(t, s.release(nil))
			c.reboot(s)
			c.wantStates(owner.want...)
		})
	}
}
