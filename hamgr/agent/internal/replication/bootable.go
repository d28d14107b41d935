package replication

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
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
	// The sessions of a host's guests often begin together, but their checks should not.
	for pause := bootCheckInterval + rand.N(bootCheckInterval); wait.Sleep(l.ctx, pause) == nil; pause = bootCheckInterval {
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

// checkBootable asks the backup host once. It keeps the first reason until the problem is gone, because the figures in
// the reason change constantly. If the host does not answer, nothing changes.
func checkBootable(l *link, needs apiv1.GuestNeeds, problem *cause) {
	ctx, cancel := context.WithTimeout(l.ctx, bootCheckTimeout)
	defer cancel()
	err := l.backupHost().CanTake(ctx, needs)
	switch {
	case err == nil:
		problem.set("")
	case apiv1.AsError(err).Code != apiv1.CodeRefused:
		l.log.Debug("could not check whether the backup host can boot the guest", "err", err)
	case problem.get() == "":
		problem.set(l.policy.Backup + " could not boot it now: " + err.Error())
	}
}
