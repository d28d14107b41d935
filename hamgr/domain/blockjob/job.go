// Package blockjob starts QEMU's mirror and commit jobs so that they miss none of the guest's writes.
//
// Such a job first scans its source, and marks the allocated clusters for copying. QEMU 8.0 to 10.2.1 tracks the
// guest's writes only from the end of that scan, unless it has the fix for QEMU issue 3273. A write that allocates a
// cluster behind the scan therefore never reaches the destination. Distributions backport fixes, so this package
// ignores the version. It never pauses the guest, and uses the first of these methods that applies:
//
//   - A raw image counts as allocated everywhere, so a full copy of it needs no precaution.
//   - For a full copy, a qcow2 image gets a backing image of zeroes, which has the same effect. It stays until
//     CleanUp finds the job ready or gone (cover.go).
//   - Otherwise, a dirty bitmap records the writes during the scan. A merge copies them itself (repair.go). Any other
//     job fails if there were any, because QEMU lets nobody else write to its destination.
//
// Start then leaves a seal on the job, which ends with it. By that seal, a later process knows that it may complete the
// job. The package starts no goroutine.
package blockjob

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
)

const (
	// pollInterval is how often QEMU is asked whether the scan has ended.
	pollInterval = 20 * time.Millisecond
	// cleanupTimeout limits the commands that undo a precaution. They are sent even if the caller's context has ended.
	cleanupTimeout = 10 * time.Second
	// seal is the name of a dirty bitmap on the filter node that QEMU creates for a job. It is disabled and empty.
	seal = "hamgr.scanned"
)

// ErrMissedWrites means that the job must be cancelled, because its destination may lack writes.
var ErrMissedWrites = errors.New("the guest wrote to the disk while QEMU was scanning it, " +
	"and some QEMU versions lose such writes; try again while the guest is idle or suspended")

// ErrStartAgain means that a merge must be cancelled, because its destination was too small or blank. Each attempt
// removes one of these problems, so MaxStarts are enough.
var ErrStartAgain = errors.New("the merge has to start again, because the image was too small or empty")

// MaxStarts is explained at ErrStartAgain.
const MaxStarts = 3

var errJobEnded = errors.New("the block job failed or was cancelled; check that the destination has free space")

// Kind says what a job copies.
type Kind int

// The kinds of jobs.
const (
	FullCopy Kind = iota // the whole disk, to another image
	Merge                // the top image, into its backing image
)

// Job describes a block job of a running guest.
type Job struct {
	Guest   string // its name
	Monitor *qmp.Client
	Kind    Kind
	ID      string                       // in QEMU; a hyphen and more text may follow, as in libvirt's IDs
	Node    string                       // the disk's top node, as query-block reports it
	Driver  *libvirtxml.DomainDiskDriver // the disk's settings; may be nil
}

// Start calls start, which creates the job, and returns when the job is certain to copy every write. That can take as
// long as the scan, which grows with the disk. After an error the job may still be running, but must not be completed.
// Whatever the result, call CleanUp once the job is ready or has ended.
func (j Job) Start(ctx context.Context, start func() error) error {
	if j.Kind != FullCopy {
		return j.startAndSeal(ctx, start)
	}
	unlock, err := lock(ctx, j.Guest)
	if err != nil {
		return err
	}
	defer unlock()
	return j.startAndSeal(ctx, func() error {
		defer unlock()
		return start()
	})
}

func (j Job) startAndSeal(ctx context.Context, start func() error) error {
	chain, err := j.chain(ctx)
	if err != nil {
		return err
	}
	if err := j.scan(ctx, chain, start); err != nil {
		return err
	}

	filter, err := j.filter(ctx, chain)
	if err != nil {
		return err
	}
	bitmap := map[string]any{"node": filter.Name, "name": seal, "disabled": true, "granularity": 1 << 30}
	return j.Monitor.Execute(ctx, "block-dirty-bitmap-add", bitmap, nil)
}

// MayComplete reports whether a running job, which an earlier process may have started, is certain to copy every write.
func (j Job) MayComplete(ctx context.Context) (bool, error) {
	chain, err := j.chain(ctx)
	if err != nil {
		return false, err
	}
	if j.Kind == FullCopy && chain.bottom().allocatedEverywhere() {
		return true, nil
	}
	filter, err := j.filter(ctx, chain)
	if err != nil {
		return false, err
	}
	_, sealed := filter.bitmap(seal)
	return sealed, nil
}

// CarryMarks lets the dirty bitmaps of package mirror outlast the job's pivot, by copying them to its destination. The
// copies have the guest's earlier writes, and record the later ones as the job repeats them. They thus stay right
// whoever completes the job. After an error, the destination has gained no bitmap, and a resync compares checksums.
//
// The job must be ready, because until then it may skip zeroes that its destination already has. It must also still be
// running, because the source misses the writes after a pivot. The seal proves that.
//
// QEMU does not report the destination of a full copy, so that is the first of the given nodes that exists.
func (j Job) CarryMarks(ctx context.Context, destinations ...string) error {
	chain, err := j.chain(ctx)
	if err != nil {
		return err
	}
	filter, err := j.filter(ctx, chain)
	if err != nil {
		return err
	}
	if state, err := j.state(ctx); err != nil || !state.Ready {
		return cmp.Or(err, errors.New("the block job is not ready"))
	}
	from, to, err := j.ends(ctx, chain, destinations)
	if err != nil {
		return err
	}
	return mirror.CopyMarks(ctx, j.Monitor, from, to, mirror.Guard{Node: filter.Name, Bitmap: seal})
}

// ends returns the nodes that receive the guest's writes before and after the pivot.
func (j Job) ends(ctx context.Context, chain chain, destinations []string) (from, to string, err error) {
	if j.Kind == Merge {
		images, err := j.watched(chain)
		if err != nil {
			return "", "", err
		}
		return images[0].Name, images[1].Name, nil
	}
	nodes, err := j.nodes(ctx)
	if err != nil {
		return "", "", err
	}
	i := slices.IndexFunc(destinations, func(name string) bool { return nodes[name] != nil })
	if i < 0 {
		return "", "", errors.New("QEMU did not report the destination of the block job")
	}
	return j.Node, destinations[i], nil
}

// Release undoes what an interrupted Start may have left of a merge, so that the job can be cancelled.
func (j Job) Release(ctx context.Context) error {
	if err := mirror.Stop(ctx, j.Monitor); err != nil { // This stops the exports.
		return err
	}
	state, err := j.state(ctx)
	if err != nil {
		return err
	}
	return qmp.UnlessRefused(j.Monitor.Execute(ctx, "job-resume", map[string]any{"id": state.ID}, nil))
}

// Cancel tells the job to end at once, whatever it has left to copy. A job that has ended is no error.
func (j Job) Cancel(ctx context.Context) error {
	state, err := j.state(ctx)
	if errors.Is(err, errJobEnded) {
		return nil
	}
	if err != nil {
		return err
	}
	return qmp.UnlessRefused(j.Monitor.Execute(ctx, "job-cancel", map[string]any{"id": state.ID}, nil))
}

// state is an entry of query-block-jobs.
type state struct {
	ID     string `json:"device"`
	Type   string `json:"type"`
	Total  uint64 `json:"len"`
	Ready  bool   `json:"ready"`
	Status string `json:"status"`
}

// state returns errJobEnded unless the job is running or paused.
func (j Job) state(ctx context.Context) (state, error) {
	var all []state
	if err := j.Monitor.Execute(ctx, "query-block-jobs", nil, &all); err != nil {
		return state{}, err
	}
	i := slices.IndexFunc(all, func(s state) bool { return strings.HasPrefix(s.ID+"-", j.ID+"-") })
	if i < 0 || all[i].Status == "aborting" || all[i].Status == "concluded" {
		return state{}, errJobEnded
	}
	return all[i], nil
}

func undo(ctx context.Context, commands func(context.Context)) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	commands(ctx)
}
