package diskmirror

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// verifyAnswerAfter is how long a request waits for the end of a verification before it returns the progress.
	verifyAnswerAfter = time.Second
	// verifyCheckEvery is how often a job checks whether an automatic verification is due.
	verifyCheckEvery = time.Minute
	// verifyReportTimeout bounds the attempts to record a result in the cluster.
	verifyReportTimeout = 20 * time.Second
)

var (
	errVerifyStopped     = errors.New("it was stopped on request")
	errVerifyInterrupted = errors.New("replication to this backup host ended, or the guest is being moved")
	errVerifyStalled     = errors.New("reading the guest's disk timed out")
)

// Verifier compares a guest's disks with its replica, one run at a time.
type Verifier struct {
	lifetime context.Context // runs outlive the requests that start them
	node     *node.Node
	domain   string
	log      *slog.Logger
	synced   func() *Mirror
	current  func() (*core.Protection, <-chan struct{})
	runs     jobs.Registry[apiv1.Verification]
}

// NewVerifier returns the guest's Verifier, whose runs end with ctx. policy returns the guest's current policy, and a
// channel that is closed when it changes.
func (t *Tracker) NewVerifier(ctx context.Context, policy func() (*core.Protection, <-chan struct{})) *Verifier {
	return &Verifier{lifetime: ctx, node: t.node, domain: t.domain, log: t.log, synced: t.Synced, current: policy}
}

// Verify starts, follows or stops a verification of the guest's replica. Any goroutine may call it.
func (v *Verifier) Verify(ctx context.Context, q apiv1.VerifyRequest) (apiv1.Verification, error) {
	job, err := v.find(q)
	if err != nil {
		return apiv1.Verification{}, err
	}
	if q.Stop {
		job.Cancel(errVerifyStopped)
	}
	progress, finished, _ := job.Wait(ctx, verifyAnswerAfter) // A failure is in progress.Incomplete.
	progress.ID, progress.Done = job.ID, finished
	return progress, nil
}

// Idle reports whether no verification is running.
func (v *Verifier) Idle() bool { return v.runs.WithKey(v.domain) == nil }

// find returns the run that a request refers to, and starts it if necessary.
func (v *Verifier) find(q apiv1.VerifyRequest) (*verifyJob, error) {
	switch job, running := v.runs.Get(v.domain, q.ID), v.runs.WithKey(v.domain); {
	case job != nil:
		return job, nil
	case q.ID != "":
		return nil, apiv1.Failure(apiv1.CodeConflict, "hamgr status shows the last result",
			"the verification of %s on %s was interrupted", v.domain, v.node.Name)
	case running != nil && q.Automatic:
		return nil, apiv1.Failure(apiv1.CodeConflict, "", "%s is being verified already", v.domain)
	case running != nil:
		return running, nil
	case q.Stop:
		return nil, apiv1.Failure(apiv1.CodeConflict, "", "no verification of %s is running", v.domain)
	case q.Automatic:
		return v.startInTurn()
	}
	return v.start(q.MiBPerSecond << 20)
}

// startInTurn starts an automatic run, for one guest of the host at a time.
func (v *Verifier) startInTurn() (*verifyJob, error) {
	if !v.node.Verifying.TryLock() {
		return nil, apiv1.Failure(apiv1.CodeConflict, "", "%s is verifying another guest", v.node.Name)
	}
	run, err := v.start(0)
	if err != nil {
		v.node.Verifying.Unlock()
		return nil, err
	}
	go func() {
		<-run.Done() // Each step of a run has a time limit, and the run ends with v.lifetime.
		v.node.Verifying.Unlock()
	}()
	return run, nil
}

// start starts a run, or returns the one that a concurrent request has started.
func (v *Verifier) start(rate uint64) (*verifyJob, error) {
	notReady := apiv1.Failure(apiv1.CodeConflict, "try again when it is protected",
		"%s has no complete replica of its disks now, or is being moved", v.domain)
	o, _ := v.current()
	m := v.synced()
	if o == nil || o.Phase != core.Protected || o.Moving || m == nil {
		return nil, notReady
	}
	if err := m.CheckStorage(); err != nil {
		return nil, apiv1.Failure(apiv1.CodeConflict, "move the guest to its replica",
			"%s cannot be verified: %v", v.domain, err)
	}

	progress := apiv1.Verification{Domain: v.domain, Node: v.node.Name}
	progress.Backup = o.Backup
	for i := range mirrored(m.session.Volumes, 0) {
		progress.Total += m.session.Volumes[i].Size
	}

	job, err := v.runs.Start(v.lifetime, jobs.Spec{Guest: v.domain, Key: v.domain}, progress,
		func(ctx context.Context, job *verifyJob) error {
			v.run(ctx, &verification{job, *o, m, rate})
			return nil
		})
	if errors.Is(err, jobs.ErrClosed) {
		return nil, notReady
	}
	return job, nil
}

// Run starts a verification whenever one is due, for one guest of the host at a time. It returns when ctx has
// ended and no verification is running any more.
func (v *Verifier) Run(ctx context.Context) {
	for wait.Sleep(ctx, min(verifyCheckEvery, cmp.Or(v.node.Rates().VerifyInterval, verifyCheckEvery))) == nil {
		p := v.node.Cluster.State().Protections[v.domain]
		if !p.VerificationDue(v.node.Rates().VerifyInterval, time.Now()) {
			continue
		}
		if run, err := v.find(apiv1.VerifyRequest{Automatic: true}); err == nil {
			<-run.Done()
		}
	}
	v.runs.Close()
}
