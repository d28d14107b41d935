package virt

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

// domainLocks has one lock for each domain name. The locks are semaphores, so that waiting for one can be cancelled.
type domainLocks struct{ byName sync.Map }

func (l *domainLocks) forDomain(name string) *semaphore.Weighted {
	lock, _ := l.byName.LoadOrStore(name, semaphore.NewWeighted(1))
	return lock.(*semaphore.Weighted)
}

// acquire takes one unit of a semaphore. It always fails if ctx is already done.
func acquire(ctx context.Context, s *semaphore.Weighted) (release func(), err error) {
	if s.Acquire(ctx, 1) != nil {
		return nil, context.Cause(ctx)
	}
	return func() { s.Release(1) }, nil
}
