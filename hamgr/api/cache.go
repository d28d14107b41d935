package api

import (
	"cmp"
	"sync"
	"time"
)

// cacheTime is the default time for which a result is cached. It is short enough that a user notices no delay.
const cacheTime = 200 * time.Millisecond

// shared caches one result, so that concurrent requests for it cause only one call.
type shared[T any] struct {
	lasts time.Duration // how long a result is cached; cacheTime if 0

	mu    sync.Mutex // held during the call
	asked time.Time
	index uint64 // the log index at which the result was requested
	last  T
}

// get returns the cached result, or calls ask if that has expired or is from before the log index. ask must have a
// timeout of its own, and must not use the context of one request, because other requests wait for it too.
func (s *shared[T]) get(index uint64, ask func() T) T {
	arrived := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asked.IsZero() || arrived.Sub(s.asked) >= cmp.Or(s.lasts, cacheTime) || index > s.index {
		s.asked, s.index = time.Now(), index
		s.last = ask()
	}
	return s.last
}

// sharedBy is a shared cache for each host.
type sharedBy[T any] struct {
	mu    sync.Mutex // guards hosts; not held during a call
	hosts map[string]*shared[T]
}

func (s *sharedBy[T]) get(host string, index uint64, ask func() T) T {
	return s.of(host).get(index, ask)
}

func (s *sharedBy[T]) of(host string) *shared[T] {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.hosts == nil {
		s.hosts = map[string]*shared[T]{}
	}
	if s.hosts[host] == nil {
		s.hosts[host] = new(shared[T])
	}
	return s.hosts[host]
}
