package alarm

import (
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Active returns the alarms that have not ended, oldest first. ok is false unless this node is the leader.
func (a *Alarms) Active() (list []apiv1.Alarm, ok bool) {
	l := a.leader.Load()
	if l == nil {
		return nil, false
	}
	for _, n := range l.lasting() {
		list = append(list, n.listed())
	}
	return list, true
}

func (n Notice) listed() apiv1.Alarm {
	if n.Type == HostDown { // the notice comes from the failover of one of the host's guests
		n.Guest = ""
	}
	return apiv1.Alarm{
		ID: n.ID, Type: n.Type, Severity: n.Severity, Since: n.Time, Host: n.Host, Guest: n.Guest, Cause: n.Cause,
	}
}

// LastKnown returns the alarms for a node without a leader: those that the last leader noted in s, marked as stale,
// and this node's quorum alarm.
func (a *Alarms) LastKnown(s core.State) []apiv1.Alarm {
	list := []apiv1.Alarm{}
	m, _ := readMemo(s)
	for _, n := range m.Lasting {
		noted := n.listed()
		noted.Stale = true
		list = append(list, noted)
	}
	for _, n := range a.quorumAlarms() {
		list = append(list, n.listed())
	}
	return list
}

// NetworkFaults returns the network faults of the active alarms in the last memo.
func NetworkFaults(s core.State) (faults []core.Unfit) {
	m, _ := readMemo(s)
	for _, n := range append(m.Lasting, m.Unsent...) {
		if n.Type == Network {
			faults = append(faults, core.Unfit{Node: n.Host, Why: n.Cause})
		}
	}
	return faults
}
