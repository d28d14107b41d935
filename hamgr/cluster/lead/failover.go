package lead

import (
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// CheckFailover returns an error if c would give a guest to a backup host that may not have returned from a power
// failure. The error is temporary, so the primary keeps asking until that host is heard or declared dead.
//
// A primary that has booted finds its guest gone, and asks for a failover. If the backup host is still off, nobody can
// confirm afterwards that the guest has not run there, so the guest could not boot from its own disks either.
func (m *Manager) CheckFailover(sight Sight, c core.Command, now time.Time) error {
	p := m.raft.State().Protections[c.Domain]
	if c.Kind != core.FailOver || c.Planned || p.Phase != core.Protected || p.Generation != c.Generation {
		return nil
	}
	if p.Backup == m.Node || sight.Status()[p.Backup].Started != 0 {
		return nil
	}

	// A firewall may hide a healthy backup host from this manager alone. The wait therefore has a limit, and does not
	// apply if the primary is dead.
	if dead, _ := m.View(sight, now).Dead(p.Primary); dead || m.ledFor(now) >= m.ReplaceAfter {
		return nil
	}
	return fmt.Errorf("%q cannot fail over yet: %s has had no heartbeat from its backup host %s since hamgr started",
		p.Domain, m.Node, p.Backup)
}
