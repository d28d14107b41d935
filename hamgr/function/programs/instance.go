package programs

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// instance is this process's state for one function.
type instance struct {
	conn            *conn         // nil while the program is not connected
	last            talk.Function // the program's latest status
	known           bool          // the program has sent a status since this process started
	disconnectedAt  time.Time
	blockedSince    time.Time // since when its output has been held for a disconnected backup
	justConnected   bool      // the program has connected since the previous round
	stateGeneration uint64    // the latest generation in which it may have had entries
	lostState       bool      // it was restarted while it had the only copy, which has not been reported yet

	sent    talk.Host // the latest order
	sentAt  time.Time
	greeted bool // it has been told that it is waiting for hamgr protect
	peer    peerInfo

	busy      bool   // a report to the managers is in progress
	troubleIn uint64 // the generation of the latest Trouble report

	address      serviceAddress // the service address on this host, if any
	addressSetAt time.Time      // when it was last added or renewed
	addressBusy  bool           // it is being changed
	problem      string         // the error of the latest change
}

// connected reports whether the program is connected and has sent its first status. The caller holds mu.
func (x *instance) connected() bool { return x.conn != nil && x.last.Certificate != "" }

// program returns the input for duty. The caller holds mu.
func (x *instance) program(now time.Time) program {
	p := program{connected: x.connected(), known: x.known, Function: x.last}
	if !p.connected {
		p.absentFor = now.Sub(x.disconnectedAt)
	}
	if !x.blockedSince.IsZero() {
		p.blockedFor = now.Sub(x.blockedSince)
	}
	if x.sent.Generation > x.last.Generation {
		p.orderIgnoredFor = now.Sub(x.sentAt)
	}
	return p
}

// instance returns a function's instance, and creates it if necessary. The caller holds mu.
func (f *Functions) instance(name string) *instance {
	x := f.all[name]
	if x == nil {
		x = &instance{disconnectedAt: f.began}
		f.all[name] = x
	}
	return x
}

// status returns a copy of the latest status of a function's local program, or nil if it is not connected.
func (f *Functions) status(name string) *talk.Function {
	f.mu.Lock()
	defer f.mu.Unlock()
	if x := f.all[name]; x != nil && x.connected() {
		return new(x.last)
	}
	return nil
}
