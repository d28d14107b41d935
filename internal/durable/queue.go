package durable

import (
	"errors"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// stallTime is how long the caller of a Queue waits. A busy hard disk can take almost as long.
const stallTime = 10 * time.Second

// ErrStalled means that a write has not completed in time. It may still do so.
var ErrStalled = errors.New("the disk does not complete writes")

// Queue makes a disk that stalls look like one that returns errors. Writes run in order, so one that completes late
// never overwrites a newer one. The zero value is ready for use.
type Queue struct {
	mu      sync.Mutex
	last    chan struct{} // closed when the newest write has returned
	overdue chan struct{} // the same for the last write whose caller has given up
}

// Do runs a small write, and returns its result or ErrStalled. While a write is overdue, it rejects all others.
func (q *Queue) Do(write func() error) error {
	q.mu.Lock()
	if q.overdue != nil && !wait.IsClosed(q.overdue) {
		q.mu.Unlock()
		return ErrStalled
	}
	previous, done := q.last, make(chan struct{})
	q.last = done
	q.mu.Unlock()

	var err error
	go func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		err = write()
	}()

	select {
	case <-done:
		return err
	case <-time.After(stallTime):
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.overdue = done
	return ErrStalled
}
