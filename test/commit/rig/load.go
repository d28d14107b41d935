package rig

import (
	"time"

	"github.com/hamgr/hamgr/test/commit/load"
	"github.com/hamgr/hamgr/test/lab"
)

const (
	// slower is how many times as long clients wait on hosts with kernels of their own.
	slower = 4
	// again is when a request over UDP is sent again: often enough that some come while the
	// guest has no agent, which is over in half a second.
	again = 100 * time.Millisecond
)

// Load asks the first guest; see Guest.Load.
func (r *Rig) Load(interval time.Duration, seed uint64) *load.Load {
	return r.Guests[0].Load(interval, seed)
}

// load completes the options with what is the same for all guests.
func (r *Rig) load(o load.Options) load.Options {
	o.Pid, o.Device, o.Port = r.Host("client").Pid(), "eth1", 7000
	o.Again, o.Patience, o.Refresh = again, r.Patience()+r.longestFault, 300*time.Millisecond
	if r.kind == lab.UML {
		o.Interval, o.Again = slower*o.Interval, slower*o.Again
	}
	return o
}
