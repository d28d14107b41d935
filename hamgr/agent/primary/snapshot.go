package primary

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	domainimage "github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// A guest that hamgr freezes must be thawed whatever fails. Its replica is frozen too, so the cluster records the
// freeze before it begins, and until a checkpoint of the thawed guest is committed. Whichever job has the guest in the
// meantime thaws it.

const (
	// thawCheckInterval is how often a job checks on a guest that the cluster considers frozen.
	thawCheckInterval = 250 * time.Millisecond
	// thawTries is the number of failed thaws after which the failure is reported and the attempts slow down.
	thawTries = 10
	// thawRetry is the time between two attempts after that. Each one runs the guest's thaw hook.
	thawRetry = 5 * time.Second
	// snapshotTimeout limits how long a frozen guest waits for its backup host.
	snapshotTimeout = 5 * time.Second
)

// freezeAgent is the part of a guest agent that freezes file systems. It is implemented by virt.Host.
type freezeAgent interface {
	Frozen(ctx context.Context, name string) (bool, error)
	Freeze(ctx context.Context, name string, timeout time.Duration) (int, error)
	Thaw(ctx context.Context, name string, timeout time.Duration) (int, error)
}

// freezer is what a job knows about its guest's freeze.
type freezer struct {
	sync.Mutex        // held during a snapshot, and while the thaw is reported to the cluster
	thawed     bool   // this job has seen the guest thawed since the last freeze
	epochs     uint64 // the number of committed epochs at that time
}

// Snapshot asks the backup host to start a snapshot of the guest's disks. Any goroutine may call it.
func (j *Job) Snapshot(ctx context.Context, q apiv1.SnapshotRequest) (apiv1.Snapshot, error) {
	j.freezer.Lock()
	defer j.freezer.Unlock()
	o, queue := j.Order(), j.disks.serving.Load()
	if o == nil || o.Phase != core.Protected || queue == nil {
		return apiv1.Snapshot{}, fmt.Errorf("%s currently has no complete replica of its disks", j.domain)
	}
	info, err := j.node.Libvirt.Inspect(ctx, j.domain)
	if err != nil {
		return apiv1.Snapshot{}, err
	}
	persistent, err := j.node.Libvirt.PersistentDefinition(ctx, j.domain)
	if err != nil {
		return apiv1.Snapshot{}, err
	}
	f := freeze{
		agent: j.node.Libvirt, guest: j.domain, windows: guestxml.IsWindows(info.Domain),
		announce: func() error { return j.announceFreeze(ctx, *o) }, thawed: j.noteThawed,
	}
	if now, _ := j.runsHere(); now.Frozen && !j.freezer.thawed {
		f.impossible = errors.New("it has not been thawed yet after an earlier backup")
	}
	s, err := f.around(ctx, q, func(frozen bool) (s apiv1.Snapshot, err error) {
		ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
		defer cancel()
		if frozen {
			if err := queue.flush(ctx); err != nil {
				return s, fmt.Errorf("the backup host has not committed the frozen disks of %s: %w", j.domain, err)
			}
		}
		firmware, err := domainimage.ReadFirmware(info.Domain)
		if err != nil {
			return s, err
		}
		s, err = j.node.Host(j.node.Cluster.State().Nodes[o.Backup]).SnapshotReplica(ctx, j.domain, o.Generation)
		s.Firmware = (*apiv1.Firmware)(firmware)
		return s, err
	})
	s.PersistentXML = persistent
	return s, err
}

func (j *Job) announceFreeze(ctx context.Context, o core.Protection) error {
	j.freezer.thawed = false
	return j.node.Propose(ctx, core.Command{Kind: core.Freezing, Domain: o.Domain, Generation: o.Generation})
}

func (j *Job) noteThawed() { j.freezer.thawed, j.freezer.epochs = true, j.stats.epochs() }

// freeze is one attempt to freeze a guest for a snapshot.
type freeze struct {
	agent      freezeAgent
	guest      string
	windows    bool
	impossible error        // a reason not to try
	announce   func() error // records the freeze in the cluster
	thawed     func()       // called once the guest is known to be thawed

	attempted bool // the guest may be frozen because of this attempt
}

// around calls take while the guest is frozen, if that is requested and possible. The snapshot counts as frozen only
// if the freeze is known to have lasted.
func (f *freeze) around(
	ctx context.Context, q apiv1.SnapshotRequest, take func(frozen bool) (apiv1.Snapshot, error),
) (s apiv1.Snapshot, err error) {
	began := time.Now()
	notFrozen := f.begin(ctx, q)
	if notFrozen == nil || q.Freeze != apiv1.FreezeOn {
		s, err = take(notFrozen == nil)
	}
	warning, broken := f.end(context.WithoutCancel(ctx), notFrozen == nil)
	if notFrozen == nil {
		notFrozen = broken
	}
	if warning != "" {
		s.Warnings = append(s.Warnings, warning)
	}
	switch {
	case notFrozen == nil:
		s.Consistency, s.FrozenMS = apiv1.Frozen, float64(time.Since(began).Milliseconds())
	case q.Freeze == apiv1.FreezeOn:
		err = errors.Join(err, fmt.Errorf("%s could not be frozen: %w", f.guest, notFrozen))
	default:
		s.NotFrozen = notFrozen.Error()
	}
	return s, err
}

// begin returns the reason why the guest is not frozen. A guest that somebody else has frozen stays frozen.
func (f *freeze) begin(ctx context.Context, q apiv1.SnapshotRequest) error {
	if q.Freeze == apiv1.FreezeOff {
		return errors.New("a freeze was not requested")
	}
	if f.impossible != nil {
		return f.impossible
	}
	frozen, err := f.agent.Frozen(ctx, f.guest)
	switch {
	case errors.Is(err, virt.ErrNoAgent):
		return virt.ErrNoAgent
	case frozen && f.windows: // VSS resumes writes after 10 s, but the agent's status stays until a thaw
		return errors.New("another program has left its guest agent in the frozen state; run virsh domfsthaw")
	case frozen || err != nil:
		return err
	}
	if err := f.announce(); err != nil {
		return err
	}
	f.attempted = true
	n, err := f.agent.Freeze(ctx, f.guest, q.FreezeTimeout())
	if err == nil && n == 0 {
		err = errors.New("its guest agent found no file system to freeze")
	}
	return err
}

// end thaws the guest. If the guest was frozen, broken is the reason why the freeze may not have lasted.
func (f *freeze) end(ctx context.Context, wasFrozen bool) (warning string, broken error) {
	if !f.attempted {
		if wasFrozen { // by somebody else
			if still, err := f.agent.Frozen(ctx, f.guest); err != nil || !still {
				return "", errors.New("the program that had frozen it may have thawed it too early")
			}
		}
		return "", nil
	}
	n, thawed, agentErr := thaw(ctx, f.agent, f.guest)
	if thawed {
		f.thawed()
	} else {
		warning = fmt.Sprintf("the guest may still be frozen, and hamgr keeps trying to thaw it: %v", agentErr)
	}
	switch {
	case !wasFrozen:
	case agentErr == nil && n == 0:
		broken = errors.New("another program thawed it too early")
	case agentErr != nil && (f.windows || strings.Contains(agentErr.Error(), "couldn't hold writes")):
		broken = fmt.Errorf("VSS did not confirm that the freeze lasted: %w", agentErr)
	case agentErr != nil && thawed:
		warning = fmt.Sprintf("the guest is thawed, but its agent reported an error: %v", agentErr)
	}
	return warning, broken
}

// thaw returns the agent's reply, and whether the guest is known to be thawed. An agent also reports an error if only
// its hook fails or if thawing is disabled, so after an error it is asked for the real state.
func thaw(ctx context.Context, agent freezeAgent, guest string) (n int, thawed bool, agentErr error) {
	n, agentErr = agent.Thaw(ctx, guest, apiv1.ThawTimeout)
	if agentErr == nil {
		return n, true, nil
	}
	frozen, err := agent.Frozen(ctx, guest)
	return n, err == nil && !frozen, agentErr
}

// thawLeftovers thaws the guest whenever the cluster records it as frozen and no snapshot is in progress.
func (j *Job) thawLeftovers(ctx context.Context) {
	changed, stop := j.node.Cluster.Watch()
	defer stop()
	for failures, pause := 0, thawCheckInterval; wait.Sleep(ctx, pause) == nil; {
		if o, runs := j.runsHere(); !runs || !o.Frozen {
			failures, pause = 0, thawCheckInterval
			select {
			case <-ctx.Done():
			case <-changed:
			case <-time.After(thawRetry):
			}
			continue
		}
		if !j.freezer.TryLock() {
			continue
		}
		o, _ := j.runsHere()
		err := j.finishThaw(ctx, o)
		j.freezer.Unlock()
		if err == nil {
			failures, pause = 0, thawCheckInterval
			continue
		}
		failures++
		if failures == thawTries {
			pause = thawRetry
			cause := "its file systems may still be frozen after a backup: " + err.Error()
			_ = j.node.Propose(ctx, core.Command{
				Kind: core.Trouble, Domain: o.Domain, Generation: o.Generation, Cause: cause,
			})
		}
	}
}

// finishThaw thaws the guest if necessary, and tells the cluster once the replica is thawed too.
func (j *Job) finishThaw(ctx context.Context, o core.Protection) error {
	if !j.freezer.thawed {
		if _, thawed, agentErr := thaw(ctx, j.node.Libvirt, j.domain); !thawed {
			return agentErr
		}
		j.noteThawed()
	}
	// The epoch in progress at the thaw may have ended before it, and is counted when the next one begins.
	if j.stats.epochs() > j.freezer.epochs+2 || o.Phase == core.Solo || o.Mode == core.ModeRestart {
		// If the proposal fails, the next call repeats it.
		_ = j.node.Propose(ctx, core.Command{Kind: core.Thawed, Domain: o.Domain, Generation: o.Generation})
	}
	return nil
}
