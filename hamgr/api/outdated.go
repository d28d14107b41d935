package api

import (
	"fmt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/qemuversion"
)

// markOutdated notes which guests run an older QEMU than one that is installed in the cluster.
func markOutdated(nodes []apiv1.NodeStatus, guests []apiv1.ProtectionStatus) {
	installed, newest := map[string]string{}, ""
	for _, n := range nodes {
		if n.Room == nil {
			continue
		}
		installed[n.Name] = n.QEMUVersion
		if installed[newest] == "" || qemuversion.Newer(n.QEMUVersion, installed[newest]) {
			newest = n.Name
		}
	}
	for i, p := range guests {
		if p.Stats == nil || p.Stats.QEMUVersion == "" {
			continue
		}
		running := p.Stats.QEMUVersion
		switch {
		case p.Stats.QEMUReplaced:
			guests[i].OutdatedQEMU = fmt.Sprintf("still runs on QEMU %s from before the update of %s; "+
				"move it to another updated host and back, or shut it down and start it", running, p.Primary)
		case qemuversion.Newer(installed[newest], running):
			guests[i].OutdatedQEMU = fmt.Sprintf("still runs on QEMU %s, and %s has %s; "+
				"once two hosts have that version, move it to one of them", running, newest, installed[newest])
		}
	}
}
