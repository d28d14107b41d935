package primary

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// decisionTimeout is how much later than the backup host the primary may learn that a replica was given up.
	decisionTimeout = 500 * time.Millisecond
	// decisionPollInterval is how often it checks for that.
	decisionPollInterval = 2 * time.Millisecond
)

// ExpectRestart announces that the managers are about to end the session, because this daemon restarts.
func (j *Job) ExpectRestart() { j.restarting.Store(true) }

// awaitDecision implements protocol.Primary.AwaitDecision. It waits only if libvirt is down, or may be restarting
// together with this daemon.
func (j *Job) awaitDecision(generation uint64) {
	if !j.restarting.Load() && !j.node.Libvirt.Disconnected() {
		return
	}
	wait.Within(j.lifetime, decisionTimeout, decisionPollInterval, func() bool {
		o := j.Order()
		return o == nil || o.Generation != generation
	})
}

// LeavingSession reports whether the guest may run alone, but its output is still held or its QEMU is still being
// taken out of the session. The latter is impossible without libvirt.
func (j *Job) LeavingSession() bool {
	o := j.Order()
	if o == nil || o.Phase != core.Solo {
		return false
	}
	buffer, gate := j.network.both()
	blocked := buffer != nil && buffer.Stats().Holding || gate != nil && o.OnLoss != core.OnLossRestart
	return blocked || j.stats.Snapshot().Session && !j.node.Libvirt.Disconnected()
}
