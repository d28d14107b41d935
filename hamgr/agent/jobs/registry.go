package jobs

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"time"
	"weak"
)

// KeepResult is how long a finished job can still be found. A job with a lease has no result, and is not kept.
const KeepResult = time.Hour

// The errors of Registry.Start.
var (
	ErrRunning = errors.New("a job with the same key is running")
	ErrClosed  = errors.New("hamgr is shutting down")
)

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

// forgetLater drops a result after KeepResult. The timer must not keep the registry alive, because that is usually a
// field of something much larger, such as a guest's job with its buffers.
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
