package storageid

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// Patience is how long a call may take before its storage counts as stalled.
const Patience = 2 * time.Second

// WorkPatience replaces Patience for work that needs many requests, such as reading a file or checking a directory.
const WorkPatience = 35 * time.Second

// ErrStalled means that storage has not answered in time.
var ErrStalled = errors.New("its storage is not responding")

// call is a function that Call has started and that has not returned yet.
type call struct {
	deadline time.Time
	done     chan struct{}
}

var calls = struct {
	sync.Mutex
	byName map[string]*call
}{byName: map[string]*call{}}

// Call runs f, which examines the named object and may never return. It waits for at most Patience. While an earlier
// call for that name is overdue, it fails immediately, so dead storage costs one thread for each name and no further
// waiting.
//
// f must only read, because it can finish after Call has failed. It must not use Call with the same name.
func Call[T any](ctx context.Context, name string, f func() (T, error)) (T, error) {
	var none T
	deadline := time.Now().Add(Patience)

	// The result of an earlier call is not shared, because it may predate a change that the caller has made.
	c, own := begin(name)
	for !own {
		if err := c.wait(ctx, name, deadline); err != nil {
			return none, err
		}
		c, own = begin(name)
	}

	var result T
	var failure error
	go func() {
		defer c.end(name)
		result, failure = f()
	}()
	if err := c.wait(ctx, name, deadline); err != nil {
		return none, err
	}
	return result, failure
}

// Once runs f, which uses storage and may never return. Unlike Call, it always starts f and waits for no other call, so
// f may write or take long. After the limit or the deadline of ctx, it returns an error that begins with op and matches
// ErrStalled. f may then still take effect.
func Once[T any](ctx context.Context, limit time.Duration, op string, f func() (T, error)) (T, error) {
	hadTime := ctx.Err() == nil // Otherwise an earlier step has used it up, and this storage is not to blame.
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	result, returned, err := wait.Call(ctx, f)
	switch {
	case returned:
		return result, err
	case hadTime && errors.Is(err, context.DeadlineExceeded):
		return result, fmt.Errorf("%s: %w (%w)", op, ErrStalled, err)
	}
	return result, fmt.Errorf("%s: %w", op, err)
}

// begin returns the running call for a name. If there is none, it registers one, which the caller must end.
func begin(name string) (c *call, own bool) {
	calls.Lock()
	defer calls.Unlock()

	if c := calls.byName[name]; c != nil {
		return c, false
	}
	c = &call{deadline: time.Now().Add(Patience), done: make(chan struct{})}
	calls.byName[name] = c
	return c, true
}

func (c *call) end(name string) {
	calls.Lock()
	defer calls.Unlock()

	delete(calls.byName, name)
	close(c.done)
}

// wait returns nil once the call has ended. It gives up at the caller's deadline, or at that of the call.
func (c *call) wait(ctx context.Context, name string, deadline time.Time) error {
	select {
	case <-c.done:
		return nil
	case <-time.After(min(time.Until(deadline), time.Until(c.deadline))):
		return fmt.Errorf("examine %s: %w", name, ErrStalled)
	case <-ctx.Done():
		return fmt.Errorf("examine %s: %w", name, ctx.Err())
	}
}
