package replication

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// bootCheckInterval is the interval at which the backup host is asked whether it could still boot the guest.
	bootCheckInterval = time.Minute
	// bootCheckTimeout limits the wait for its answer, which may need a trial start.
	bootCheckTimeout = helloTimeout
)

// watchBootable marks the guest as degraded while the backup host could not boot it. That can change at any time,
// because nothing is reserved for the guest there.
func watchBootable(l *link, problem *cause) {
	for pause := firstBootCheck(); wait.Sleep(l.ctx, pause) == nil; pause = bootCheckInterval {
		info, err := l.node.Libvirt.Inspect(l.ctx, l.info.Name)
		if err != nil { // the guest has stopped, or libvirt is down
			continue
		}
		checkBootable(l, apiv1.GuestNeeds{
			Domain: l.info.Name, UUID: l.info.UUID, MemoryBytes: l.info.MemoryBytes,
			Needs: info.StartNeeds(l.policy.Primary), Boot: true, Try: true,
		}, problem)
	}
}

// firstBootCheck returns the wait before a session's first check. The sessions of a host's guests often begin together,
// but their checks should not.
func firstBootCheck() time.Duration { return bootCheckInterval/2 + rand.N(bootCheckInterval) }

// watchResumable marks the guest as degraded while its standby could not open its files. If the backup host does not
// answer, nothing changes.
func watchResumable(l *link, problem *cause) {
	for pause := firstBootCheck(); wait.Sleep(l.ctx, pause) == nil; pause = bootCheckInterval {
		ctx, cancel := context.WithTimeout(l.ctx, bootCheckTimeout)
		why, err := l.backupHost().ReplicaObstacle(ctx, l.policy.Domain, l.policy.Generation)
		cancel()
		switch {
		case err != nil:
			l.log.Debug("could not check whether the backup host can resume the guest", "err", err)
		case why == "":
			problem.set("")
		default:
			problem.set(l.policy.Backup + " could not resume it now: " + why)
		}
	}
}

// checkBootable asks the backup host once. It keeps the first reason until the problem is gone, because the figures in
// the reason change constantly. If the host does not answer, nothing changes.
func checkBootable(l *link, needs apiv1.GuestNeeds, problem *cause) {
	ctx, cancel := context.WithTimeout(l.ctx, bootCheckTimeout)
	defer cancel()
	err := hosts.Objection(l.backupHost().Assess(ctx, needs))
	switch {
	case err == nil:
		problem.set("")
	case apiv1.AsError(err).Code != apiv1.CodeRefused:
		l.log.Debug("could not check whether the backup host can boot the guest", "err", err)
	case problem.get() == "":
		problem.set(l.policy.Backup + " could not boot it now: " + err.Error())
	}
}
