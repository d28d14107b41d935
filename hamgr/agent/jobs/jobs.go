// Package jobs runs the operations that outlast the request that started them: rehearsals, disk moves, verifications
// and snapshots. Each job has one goroutine and a random ID, by which later requests find it.
//
// An ID refers to one job of one guest and is never reused, so a request that has an ID cannot receive the result of
// another job. Jobs are kept in memory and end with the daemon.
package jobs

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"time"
	"weak"

	"github.com/hamgr/hamgr/internal/wait"
)

// KeepResult is how long a finished job can still be found. A job with a lease has no result, and is not kept.
const KeepResult = time.Hour

// The errors of Registry.Start.
var (
	ErrRunning = errors.New("a job with the same key is running")
	ErrClosed  = errors.New("hamgr is shutting down")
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

// Registry holds the jobs of one kind. The zero value is ready to use, and it is safe for concurrent use.
type Registry[S any] struct {
	mu     sync.Mutex // guards what follows
	jobs   []*Job[S]  // oldest first
	closed bool
}

// Start calls run in a new goroutine, with a context derived from ctx. If a job with the same key is running, Start
// returns that job and ErrRunning instead. After Close it returns ErrClosed.
func (r *Registry[S]) Start(
	ctx context.Context, spec Spec, state S, run func(context.Context, *Job[S]) error,
) (*Job[S], error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, ErrClosed
	}
	if other := runningWithKey(r.jobs, spec.Key); other != nil {
		return other, ErrRunning
	}
	ctx, cancel := context.WithCancelCause(ctx)
	j := &Job[S]{Spec: spec, ID: rand.Text(), Cancel: cancel, done: make(chan struct{}), state: state}
	if spec.Lease > 0 {
		j.lease = time.AfterFunc(spec.Lease, func() { cancel(nil) })
	}
	r.jobs = append(r.jobs, j)
	go func() {
		j.err = run(ctx, j)
		cancel(nil)
		if j.lease != nil {
			j.lease.Stop()
			r.forget(j.ID)
		} else {
			r.forgetLater(j.ID)
		}
		close(j.done)
	}()
	return j, nil
}

// forgetLater drops a result after KeepResult. The timer must not keep the registry alive, because that is usually a field
// of something much larger, such as a guest's job with its buffers.
func (r *Registry[S]) forgetLater(id string) {
	registry := weak.Make(r)
	time.AfterFunc(KeepResult, func() {
		if r := registry.Value(); r != nil {
			r.forget(id)
		}
	})
}

func (r *Registry[S]) forget(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.jobs = slices.DeleteFunc(r.jobs, func(j *Job[S]) bool { return j.ID == id })
}

// All returns the running and the recently finished jobs, oldest first.
func (r *Registry[S]) All() []*Job[S] {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.jobs)
}

// Running returns the jobs that have not finished, oldest first.
func (r *Registry[S]) Running() []*Job[S] { return slices.DeleteFunc(r.All(), (*Job[S]).finished) }

// WithKey returns the running job with the given key, or nil.
func (r *Registry[S]) WithKey(key string) *Job[S] { return runningWithKey(r.All(), key) }

func runningWithKey[S any](jobs []*Job[S], key string) *Job[S] {
	for _, j := range jobs {
		if key != "" && j.Key == key && !j.finished() {
			return j
		}
	}
	return nil
}

// Get returns the job with the given ID, or nil if there is none or it belongs to another guest.
func (r *Registry[S]) Get(guest, id string) *Job[S] {
	for _, j := range r.All() {
		if j.ID == id && j.Guest == guest {
			return j
		}
	}
	return nil
}

// Close prevents new jobs and waits for the running ones. The caller ends them by cancelling their contexts.
func (r *Registry[S]) Close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	for _, j := range r.All() {
		<-j.done
	}
}
