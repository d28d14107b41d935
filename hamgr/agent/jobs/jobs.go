// Package jobs runs the operations that outlast the request that started them: rehearsals, disk moves, verifications
// and snapshots. Each job has one goroutine and a random ID, by which later requests find it.
//
// An ID refers to one job of one guest and is never reused, so a request that has an ID cannot receive the result of
// another job. Jobs are kept in memory and end with the daemon.
package jobs

import (
	"context"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// Spec describes a job.
type Spec struct {
	// Guest is the name of the guest that the job belongs to.
	Guest string
	// Key, if set, prevents another job with the same key from starting until this one has finished.
	Key string
	// Lease, if set, cancels the job when Renew has not been called for that long.
	Lease time.Duration
}

// Job is one operation, with a state of type S that shows its progress. It is safe for concurrent use.
type Job[S any] struct {
	Spec
	ID string
	// Cancel ends the job's context with the given cause. It does not wait for the job.
	Cancel context.CancelCauseFunc

	done  chan struct{} // closed after err is set
	err   error
	lease *time.Timer // nil without Spec.Lease

	mu    sync.Mutex // guards state
	state S
}

// Update changes the state and returns a copy of the new one. Copies are shallow, so change must replace a slice or a
// map instead of modifying it.
func (j *Job[S]) Update(change func(*S)) S {
	j.mu.Lock()
	defer j.mu.Unlock()
	change(&j.state)
	return j.state
}

// State returns a copy of the state.
func (j *Job[S]) State() S { return j.Update(func(*S) {}) }

// Result returns the state, whether the job has finished, and its error. The state of a finished job is final.
func (j *Job[S]) Result() (state S, finished bool, err error) {
	if j.finished() {
		return j.State(), true, j.err
	}
	return j.State(), false, nil
}

func (j *Job[S]) finished() bool { return wait.IsClosed(j.done) }

// Done returns a channel that is closed when the job has finished.
func (j *Job[S]) Done() <-chan struct{} { return j.done }

// Wait returns Result when the job has finished, limit has passed or ctx has ended. The job continues in any case.
func (j *Job[S]) Wait(ctx context.Context, limit time.Duration) (state S, finished bool, err error) {
	select {
	case <-j.done:
	case <-time.After(limit):
	case <-ctx.Done():
	}
	return j.Result()
}

// Stop cancels the job and waits until it has finished.
func (j *Job[S]) Stop() {
	j.Cancel(nil)
	<-j.done
}

// Renew restarts the lease. The job must have one.
func (j *Job[S]) Renew() { j.lease.Reset(j.Lease) }
