package replica

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file has a replica verified when the time of an image has gone back; see storage.Disks.Doubt.

const (
	// doubtCheckEvery is how often a verification is requested until it starts, and how often it is followed.
	doubtCheckEvery = time.Minute
	// doubtPause is the wait after a complete verification, and doubtRetry after an incomplete one. Some backup
	// programs raise a doubt about every image in each of their runs.
	doubtPause, doubtRetry = 20 * time.Hour, 6 * time.Hour
	// doubtRequestTimeout limits one request to the primary.
	doubtRequestTimeout = 20 * time.Second
)

// noteDoubt lets others learn of a doubt without the lock of the disks, which may stall.
func (r *replica) noteDoubt() { r.doubted.Store(r.disks.Doubt() != nil) }

// checkDoubt keeps a planned move from replacing the guest's good disks with a replica that may have been restored.
func (r *replica) checkDoubt() error {
	if !r.doubted.Load() || r.node.Rates().VerifyInterval <= 0 {
		return nil
	}
	wait.Notify(r.moveWaits)
	return apiv1.Failure(apiv1.CodeConflict, "", "its replica on %s has to be verified first, because another program has "+
		"set the time of an image back; that verification starts by itself", r.node.Name).WithDetail(apiv1.DetailInDoubt)
}

// withDoubt adds a warning to the description of a takeover that could not wait for the verification.
func (r *replica) withDoubt(from string) string {
	if !r.doubted.Load() {
		return from
	}
	return from + "; check its file systems, because another program has set the time of an image back, " +
		"and may have restored it from a backup"
}

// awaitNextCheck sleeps until the pause is over or a move waits. It returns false when the stream has ended.
func (r *replica) awaitNextCheck(pause time.Duration) bool {
	select {
	case <-time.After(pause):
	case <-r.moveWaits:
	case <-r.stream.Done():
	}
	return r.stream.Err() == nil
}

// resolveDoubts requests verifications while the stream lasts. A doubt remains until one of them is complete.
func (r *replica) resolveDoubts() {
	for pause := doubtCheckEvery; r.awaitNextCheck(pause); {
		pause = doubtCheckEvery
		resolve, interval := r.disks.Doubt(), r.node.Rates().VerifyInterval
		// A verification that is under way may have passed the restored blocks already.
		if resolve == nil || interval <= 0 || r.host.views.WithKey(viewKey(r.hello.Domain, r.hello.Generation)) != nil {
			continue
		}
		switch started, complete := r.requestVerification(); {
		case complete:
			resolve()
			pause = min(doubtPause, interval)
		case started:
			pause = min(doubtRetry, interval)
		}
	}
}

// requestVerification has the primary verify and repair the replica, and waits for the end. This host requests one at
// a time, which is the only limit if the primary is too old to know VerifyRequest.Automatic.
func (r *replica) requestVerification() (started, complete bool) {
	if !r.host.doubting.TryLock() {
		return false, false
	}
	defer r.host.doubting.Unlock()

	v, err := r.askPrimary(apiv1.VerifyRequest{Automatic: true})
	if err != nil {
		r.log.Debug("could not start a verification yet", "err", err)
		return false, false
	}
	r.log.Info("verifying the replica, because another program has set the time of an image back", "dir", r.diskDir())
	for err == nil && !v.Done && wait.Sleep(r.stream, doubtCheckEvery) == nil {
		v, err = r.askPrimary(apiv1.VerifyRequest{ID: v.ID, Node: v.Node})
	}
	return true, err == nil && v.Done && v.Incomplete == "" && v.Backup == r.node.Name
}

func (r *replica) askPrimary(q apiv1.VerifyRequest) (apiv1.Verification, error) {
	ctx, cancel := context.WithTimeout(r.stream, doubtRequestTimeout)
	defer cancel()
	state := r.node.Cluster.State()
	return r.node.Host(state.Nodes[state.Protections[r.hello.Domain].Primary]).Verify(ctx, r.hello.Domain, q)
}
