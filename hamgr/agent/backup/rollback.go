package backup

import "github.com/hamgr/hamgr/hamgr/core"

// rollsBack reports whether a guest that runs from the replica on a host may have forgotten what it told others.
//
// A standby gets its VM generation ID when it starts, before a failover can be told from a planned move. In checkpoint
// mode, both therefore count as a rollback.
func rollsBack(o core.Protection, host string) bool {
	if o.BootsSpare(host) {
		return o.Spare.LacksWrites()
	}
	return o.Mode == core.Checkpoint || o.WantedMode == core.Checkpoint
}
