package primary

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/verify"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
)

const (
	// verifyAnswerAfter is how long a request waits for the end of a verification before it returns the progress.
	verifyAnswerAfter = time.Second
	// verifyCheckEvery is how often a job checks whether an automatic verification is due.
	verifyCheckEvery = time.Minute
	// verifyReportTimeout bounds the attempts to record a result in the cluster.
	verifyReportTimeout = 20 * time.Second
	// emptyDiscount is how much less an empty block counts towards the rate limit. Most are holes, which cost no I/O.
	emptyDiscount = 16
)

var (
	errVerifyStopped     = errors.New("it was stopped on request")
	errVerifyInterrupted = errors.New("replication to this backup host ended, or the guest is being moved")
	errVerifyStalled     = errors.New("reading the guest's disk timed out")
)

// verifier runs the verifications of one guest, one at a time.
type verifier struct {
	*guest
	disks *disks
	work  sync.WaitGroup

	mu     sync.Mutex // guards what follows, and the progress of last
	last   *verification
	closed bool
}

// verification is one run. It continues when nobody asks for its progress.
type verification struct {
	order    core.Protection
	session  *session
	queue    *diskQueue
	rate     uint64 // bytes per second
	stop     context.CancelCauseFunc
	done     chan struct{}
	progress apiv1.Verification
}

// Verify starts, follows or stops a verification of the guest's replica. Any goroutine may call it.
func (j *Job) Verify(ctx context.Context, q apiv1.VerifyRequest) (apiv1.Verification, error) {
	run, err := j.verifier.find(q)
	if err != nil {
		return apiv1.Verification{}, err
	}
	if q.Stop {
		run.stop(errVerifyStopped)
	}
	select {
	case <-run.done:
	case <-time.After(verifyAnswerAfter):
	case <-ctx.Done():
	}
	return j.verifier.update(run, func(*apiv1.Verification) {}), nil
}

// find returns the run that a request refers to, and starts it if necessary.
func (v *verifier) find(q apiv1.VerifyRequest) (*verification, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case q.ID != "" && v.last != nil && v.last.progress.ID == q.ID:
		return v.last, nil
	case q.ID != "":
		return nil, apiv1.Failure(apiv1.CodeConflict, "hamgr status shows the last result",
			"the verification of %s on %s was interrupted", v.domain, v.node.Name)
	case v.last != nil && !v.last.progress.Done:
		return v.last, nil
	case q.Stop:
		return nil, apiv1.Failure(apiv1.CodeConflict, "", "no verification of %s is running", v.domain)
	}
	return v.startLocked(cmp.Or(q.MiBPerSecond<<20, v.node.VerifyRate))
}

func (v *verifier) startLocked(rate uint64) (*verification, error) {
	o, queue := v.Order(), v.disks.serving.Load()
	ready := o != nil && o.Phase == core.Protected && !o.Moving
	if !ready || queue == nil || v.closed {
		return nil, apiv1.Failure(apiv1.CodeConflict, "try again when it is protected",
			"%s has no complete replica of its disks now, or is being moved", v.domain)
	}
	run := &verification{order: *o, session: queue.session, queue: queue, rate: rate, done: make(chan struct{})}
	run.progress = apiv1.Verification{ID: rand.Text(), Domain: v.domain, Node: v.node.Name}
	run.progress.Backup = o.Backup
	for i := range mirrored(run.session.volumes, 0) {
		run.progress.Total += run.session.volumes[i].Size
	}
	ctx, stop := context.WithCancelCause(v.lifetime)
	run.stop, v.last = stop, run
	v.work.Go(func() { v.interrupt(ctx, run) })
	v.work.Go(func() { v.run(ctx, run) })
	return run, nil
}

// update changes the progress of a run and returns a copy.
func (v *verifier) update(run *verification, change func(*apiv1.Verification)) apiv1.Verification {
	v.mu.Lock()
	defer v.mu.Unlock()
	change(&run.progress)
	return run.progress
}

// interrupt stops a run as soon as its session ends or the guest is to move, because both need QEMU's block layer.
func (v *verifier) interrupt(ctx context.Context, run *verification) {
	defer run.stop(errVerifyInterrupted)
	for {
		o, changed := v.current()
		if o == nil || o.Moving || o.Generation != run.order.Generation {
			return
		}
		select {
		case <-changed:
		case <-run.session.ctx.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}

func (v *verifier) run(ctx context.Context, run *verification) {
	defer close(run.done)
	v.log.Info("verifying the replica", "backup", run.order.Backup)
	err := v.compare(ctx, run)
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	run.stop(nil)
	if errors.Is(err, verify.ErrNotRepaired) {
		v.failReplica(run)
	}
	result := v.update(run, func(p *apiv1.Verification) {
		p.Time = time.Now()
		if err != nil {
			p.Incomplete = err.Error()
		}
	})
	v.log.Info("verification ended", "result", result.String())
	v.report(run, result.Verification)
	v.update(run, func(p *apiv1.Verification) { p.Done = true })
}

// compare has QEMU export the guest's disks, and compares one after another.
func (v *verifier) compare(ctx context.Context, run *verification) error {
	defer v.closeReplica(run)
	stall := time.AfterFunc(verifyStepTimeout, func() { run.stop(errVerifyStalled) })
	defer stall.Stop()
	v.disks.exporting.Lock()
	defer v.disks.exporting.Unlock()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	volumes := run.session.volumes
	return mirror.ReadChanges(ctx, v.disks.client(), mirrored(volumes, 0), "", func(conns []net.Conn) error {
		defer context.AfterFunc(ctx, func() {
			for _, conn := range conns {
				conn.Close()
			}
		})()
		var disks []verifiedDisk
		for i, conn := range conns { // QEMU closes a connection whose handshake does not start within 10 s.
			read, err := nbd.Open(conn, volumes[i].Target, "")
			if err != nil {
				return err
			}
			disks = append(disks, verifiedDisk{v.guest, run.order, run.queue, i, read, stall})
		}
		for i, disk := range disks {
			repaired, err := verify.Run(ctx, disk, volumes[i].Size, v.observer(ctx, run, volumes[i].Target))
			v.update(run, func(p *apiv1.Verification) { p.Repaired += repaired })
			if err != nil {
				return fmt.Errorf("disk %s: %w", volumes[i].Target, err)
			}
		}
		return nil
	})
}

// observer counts progress and limits the rate. It reports the first mismatch before the repair, so that the alarm is
// raised even if this process ends.
func (v *verifier) observer(ctx context.Context, run *verification, target string) verify.Observer {
	stepBegan := time.Now()
	return verify.Observer{
		Compared: func(bytes, used uint64) error {
			v.update(run, func(p *apiv1.Verification) { p.Bytes += bytes })
			cost := used + (bytes-used)/emptyDiscount
			err := node.Sleep(ctx, time.Duration(cost)*time.Second/time.Duration(max(run.rate, 1))-time.Since(stepBegan))
			stepBegan = time.Now()
			return err
		},
		Mismatched: func(blocks []uint64) error {
			v.log.Warn("the replica differs from the guest's disk", "backup", run.order.Backup, "disk", target,
				"first_offset", blocks[0]*verify.BlockSize, "blocks", len(blocks))
			now := v.update(run, func(p *apiv1.Verification) { p.Mismatched += len(blocks) })
			if now.Mismatched == len(blocks) {
				now.Time, now.Incomplete = time.Now(), "it has not finished yet"
				v.report(run, now.Verification)
			}
			return nil
		},
	}
}

// closeReplica lets the backup host close its files now. Otherwise it does so when their lease expires.
func (v *verifier) closeReplica(run *verification) {
	ctx, cancel := context.WithTimeout(v.lifetime, verifyAnswerAfter)
	defer cancel()
	backup := v.node.Host(v.node.Cluster.State().Nodes[run.order.Backup])
	_, _ = backup.ReplicaChecksums(ctx, v.domain, apiv1.ChecksumRequest{Generation: run.order.Generation, End: true})
}

// failReplica tells the backup host that its replica does not keep what is written to it. That host marks the replica as
// failed, and the guest gets a new one. If the request fails, the alarm stays, and the next verification tries again.
func (v *verifier) failReplica(run *verification) {
	ctx, cancel := context.WithTimeout(v.lifetime, verifyReportTimeout)
	defer cancel()
	backup := v.node.Host(v.node.Cluster.State().Nodes[run.order.Backup])
	q := apiv1.ChecksumRequest{Generation: run.order.Generation, Damaged: true}
	if _, err := backup.ReplicaChecksums(ctx, v.domain, q); err != nil {
		v.log.Warn("could not mark the damaged replica as failed", "backup", run.order.Backup, "err", err)
	}
}

// report records a result in the cluster. It uses the current generation, which changes when a session ends.
func (v *verifier) report(run *verification, result core.Verification) {
	ctx, cancel := context.WithTimeout(v.lifetime, verifyReportTimeout)
	defer cancel()
	for {
		p := v.node.Cluster.State().Protections[v.domain]
		if p.UUID != run.order.UUID {
			return
		}
		err := v.node.Tell(ctx, result.Report(p))
		if err == nil {
			return
		}
		if !errors.Is(err, core.ErrStaleGeneration) || node.Sleep(ctx, node.Pause) != nil {
			v.log.Warn("could not record the result of a verification", "result", result.String(), "err", err)
			return
		}
	}
}

// schedule starts a verification whenever one is due, for one guest of the host at a time. It returns when ctx has ended
// and no verification is running any more.
func (v *verifier) schedule(ctx context.Context) {
	for node.Sleep(ctx, min(verifyCheckEvery, cmp.Or(v.node.VerifyInterval, verifyCheckEvery))) == nil {
		state := v.node.Cluster.State()
		p := state.Protections[v.domain]
		due := p.VerificationDue(v.node.VerifyInterval, time.Now()) && state.Knows(core.Verified)
		if !due || !v.node.Verifying.TryLock() {
			continue
		}
		if run, err := v.find(apiv1.VerifyRequest{}); err == nil {
			<-run.done // Each step of a run has a time limit, and the run ends with ctx.
		}
		v.node.Verifying.Unlock()
	}
	v.mu.Lock()
	v.closed = true
	v.mu.Unlock()
	v.work.Wait()
}
