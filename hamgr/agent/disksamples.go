package agent

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/primary"
)

// The estimated usage of a network disk is renewed for a user's command, but only rarely for the leader. It asks again
// and again while a guest has no backup host, and the guest's storage may be stalled.
const (
	sampleAgeForUsers  = 10 * time.Second
	sampleAgeForLeader = time.Hour
)

// expireSamples has a guest's network disks sampled again, unless its session may need QEMU's only NBD server.
func (a *Agent) expireSamples(name string, maxAge time.Duration) {
	if !slices.ContainsFunc(a.jobs(), func(j *primary.Job) bool { return j.Domain() == name && j.Stats().Session }) {
		a.expireEstimate(name, maxAge)
	}
}
