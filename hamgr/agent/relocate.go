package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// flattenPatience is how long a move waits for an answer or for progress from the host that flattens the replica.
const flattenPatience = time.Minute

// moveTarget describes what a move of a guest's disks is meant to do. It matches a request without an ID to its job.
type moveTarget struct {
	request apiv1.DiskMoveRequest // without an ID
	// Ended.Index of the guest's last protection; a later one can put its disks back into disk_dir
	protection uint64
}

// move is the state of a job that moves one guest's disks out of disk_dir.
type move struct {
	target moveTarget
	disks  []apiv1.MovedDisk
	// closed is set once the result has been returned or superseded. From then on only the job's ID finds it.
	closed bool
}

type moveJob = jobs.Job[move]

// MoveDisks starts moving the disks of a guest that is not being replicated, or returns the progress of the move with
// the ID in q. A request without an ID follows a running move to the same directory, and receives its result once.
func (a *Agent) MoveDisks(ctx context.Context, name string, q apiv1.DiskMoveRequest) (m apiv1.DiskMove, err error) {
	if err := a.up(ctx); err != nil {
		return m, err
	}
	if q.Merge && (q.Dir+q.Disk+q.Format != "" || q.Decrypt) {
		return m, apiv1.Failure(apiv1.CodeBadRequest, "", "a merge takes neither a destination nor a choice of disks")
	}
	if job := a.moves.Get(name, q.ID); job != nil {
		return a.moveResult(job)
	}
	if q.ID != "" {
		advice := fmt.Sprintf("run hamgr disks %s %s again", shell.Arg(name), q.Flags())
		return m, apiv1.Failure(apiv1.CodeConflict, advice,
			"%s no longer has a record of this move of the disks of %s", a.node.Name, name)
	}

	if err := a.checkNoSnapshotJob(name); err != nil {
		return m, err
	}

	s := a.node.Cluster.State()
	target := moveTarget{request: q, protection: s.Ended[name].Index}
	target.request.Dir = filepath.Clean(q.Dir)
	info, err := a.node.Libvirt.Inspect(ctx, name)
	if err != nil {
		return m, hosts.Refused(err)
	}
	if !q.Plan {
		p, protected := s.Protections[name]
		if protected && !info.IsOff() && (p.Phase != core.Solo || !p.Alone.After(time.Now()) || a.Stats()[name].Session) {
			advice := fmt.Sprintf("run hamgr solo %s first, or hamgr unprotect %[1]s --disks %s", shell.Arg(name),
				shell.Arg(q.Dir))
			if q.Merge {
				advice = fmt.Sprintf("run hamgr disks %s --merge", shell.Arg(name))
			}
			return m, apiv1.Failure(apiv1.CodeConflict, advice,
				"cannot move the disks of %s while it is protected", name)
		}
		if job := a.openMove(name, target); job != nil {
			return a.followMove(job, target)
		}
		if !protected { // The disk mirrors of an earlier protection must have ended.
			if err := a.awaitSettled(ctx, name, s.Index); err != nil {
				return m, err
			}
		}
		// An outdated image may still have the name that a disk is to get. After an error, the disk gets another one.
		_ = a.setAside(ctx, name, cmp.Or(p.UUID, s.Ended[name].UUID))
	}

	if info.IsOff() {
		if err := a.checkOffDisks(ctx, info); err != nil {
			return m, hosts.Refused(err)
		}
	}

	m = apiv1.DiskMove{Domain: name, Node: a.node.Name}
	run := a.relocate
	if q.Merge {
		run = a.mergeOnRequest
		m.Disks, err = a.planMerge(ctx, name)
	} else {
		m.Disks, err = image.PlanMove(ctx, a.node.Libvirt, name, q, s.OriginsOf(name))
	}
	m.Done = len(m.Disks) == 0
	if err != nil || m.Done || q.Plan {
		return m, hosts.Refused(err)
	}

	if info.IsOff() {
		run = a.moveOff
	}
	spec := jobs.Spec{Guest: name, Key: name}
	job, err := a.moves.Start(a.ctx, spec, move{target: target, disks: m.Disks}, run)
	if errors.Is(err, jobs.ErrClosed) {
		return apiv1.DiskMove{}, err
	}
	return a.followMove(job, target)
}

// openMove returns a guest's running move, or a finished one for target whose result nobody has received. It closes
// the finished moves for other targets, because the new move supersedes them.
func (a *Agent) openMove(name string, target moveTarget) *moveJob {
	for _, job := range a.moves.All() {
		switch state, finished, _ := job.Result(); {
		case job.Guest != name || state.closed:
		case !finished || state.target == target:
			return job
		default:
			job.Update(func(m *move) { m.closed = true })
		}
	}
	return nil
}

// followMove answers a request without an ID. It refuses the request if the job has another target.
func (a *Agent) followMove(job *moveJob, target moveTarget) (apiv1.DiskMove, error) {
	if other := job.State().target; other != target {
		advice := fmt.Sprintf("run hamgr disks %s %s to wait for that move", shell.Arg(job.Guest),
			other.request.Flags())
		return apiv1.DiskMove{}, apiv1.Failure(apiv1.CodeConflict, advice,
			"the disks of %s are already being moved to %s", job.Guest, other.request.Destination())
	}
	return a.moveResult(job)
}

// moveResult returns the progress or the result of a move, and closes the move if it has finished.
func (a *Agent) moveResult(job *moveJob) (apiv1.DiskMove, error) {
	state, finished, err := job.Result()
	job.Update(func(m *move) { m.closed = m.closed || finished })
	return apiv1.DiskMove{
		ID: job.ID, Domain: job.Guest, Node: a.node.Name, Disks: state.disks, Done: finished && err == nil,
	}, hosts.Refused(err)
}

// relocate moves the disks one after another, and stops at the first failure.
func (a *Agent) relocate(ctx context.Context, job *moveJob) error {
	awaitFlattened := a.flattenReplica(ctx, job)
	for i, d := range job.State().disks {
		progress := func(done, total uint64) { setProgress(job, d.Target, done, total) }
		if err := a.relocateDisk(ctx, job.Guest, d, progress); err != nil {
			return fmt.Errorf("move disk %s of %s to %s: %w", d.Target, job.Guest, d.To, err)
		}
		if i == 0 { // The images on other hosts are retired now.
			defer awaitFlattened()
		}
	}
	return nil
}

// flattenReplica has the host of a guest's stale replica copy that to new raw files, if the move makes that necessary.
// The result waits for as long as that copy advances, because the next session would have to compare all data without
// it. The job shows that as further work on its first disk.
func (a *Agent) flattenReplica(ctx context.Context, job *moveJob) (await func()) {
	s := a.node.Cluster.State()
	p := s.Protections[job.Guest]
	if p.Keeper == "" {
		return func() {}
	}
	all, _ := image.Pools(ctx, a.node.Libvirt) // Without them, a new replica would go to disk_dir too.
	pools := map[string]string{}
	for _, d := range job.State().disks {
		pools[d.Target] = image.PoolOf(ctx, all, filepath.Dir(d.To)) // The image does not exist yet.
	}
	ask := func(start bool) (uint64, error) {
		ctx, cancel := context.WithTimeout(ctx, flattenPatience)
		defer cancel()
		return a.node.Host(s.Nodes[p.Keeper]).FlattenReplica(ctx, p.Domain, p.Generation, start, pools)
	}
	started := make(chan error, 1)
	a.work.Go(func() {
		_, err := ask(true)
		started <- err
	})

	return func() {
		disk := job.State().disks[0]
		defer setProgress(job, disk.Target, disk.Copied, disk.Total)
		var most, last uint64
		advanced := time.Now()
		err := <-started
		if err == nil {
			err = wait.Poll(ctx, node.Pause, func() (bool, error) {
				left, err := ask(false)
				if left != last {
					most, last, advanced = max(most, left), left, time.Now()
					setProgress(job, disk.Target, disk.Copied+most-left, disk.Total+most)
				}
				if time.Since(advanced) >= flattenPatience {
					return true, errors.New("it makes no progress")
				}
				return left == 0, err
			})
		}
		if err != nil {
			a.node.Log.Info("the move does not wait for a raw copy of the replica", "domain", p.Domain, "host", p.Keeper, "cause", err)
		}
	}
}

func setProgress(job *moveJob, target string, done, total uint64) {
	job.Update(func(m *move) {
		m.disks = slices.Clone(m.disks)
		if i := slices.IndexFunc(m.disks, func(d apiv1.MovedDisk) bool { return d.Target == target }); i >= 0 {
			m.disks[i].Copied, m.disks[i].Total = done, total
		}
	})
}

// relocateDisk removes the old image only once neither the guest nor its definition uses it.
func (a *Agent) relocateDisk(
	ctx context.Context, guest string, d apiv1.MovedDisk, progress func(done, total uint64),
) error {
	if err := image.Relocate(ctx, a.node.Libvirt, guest, d, progress); err != nil {
		return err
	}
	// Some versions of libvirt leave the old path in the definition.
	if _, err := a.Disks(ctx, guest, &apiv1.DisksRequest{}); err != nil {
		return err
	}
	a.removeRelocated(ctx, guest, d)
	return nil
}

// removeRelocated deletes the images that the move of a disk has made obsolete, and retires those on other hosts.
func (a *Agent) removeRelocated(ctx context.Context, guest string, d apiv1.MovedDisk) {
	image.RemoveRelocated(ctx, a.node.Libvirt, d)
	a.retireOwn(ctx, guest, d)

	p := a.node.Cluster.State().Protections[guest]
	from := cmp.Or(p.Origins[d.Target].Path, d.From)
	if d.Kept { // It may be another disk, which has been attached since the last session.
		from = d.From
	}
	if err := a.node.ReportMoved(ctx, guest, p.UUID, map[string]string{d.Target: from}); err != nil {
		a.node.Log.Warn("the guest's images on other hosts may not be retired", "domain", guest, "err", err)
	}
}
