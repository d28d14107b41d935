package cluster

import "github.com/hamgr/hamgr/hamgr/apiv1"

// LogStatus reports how far this node has followed the log, and the membership that its log ends with.
func (c *Cluster) LogStatus() apiv1.LogStatus {
	leader, _ := c.Leader()
	last := lastEntry(c.raft)
	return apiv1.LogStatus{
		Last: last.Index, LastTerm: last.Term, Applied: c.raft.AppliedIndex(), Managers: c.cfg.Managers,
		Voters: voters(c.raft.GetConfiguration().Configuration()), Leader: leader, Unwritable: c.LogFault() != nil,
	}
}
