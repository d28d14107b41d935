package primary

import (
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// NeverResumed reports whether this process has seen the guest's restore fail before the guest could run.
func (m *machine) NeverResumed(o core.Protection) bool {
	replica, failed := m.node.FailedRestores.Load(o.Domain)
	return failed && protocol.TakesOver(m.node.Name, o, replica.(protocol.Replica))
}

// Confirmed reports whether the managers have allowed the guest to run from its replica on this host.
func (m *machine) Confirmed(o core.Protection) bool {
	return m.node.Cluster.State().FailoverIsConfirmed(o)
}
