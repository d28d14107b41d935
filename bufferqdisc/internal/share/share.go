// Package share divides a host's memory for packets equally among its guests.
//
// Each guest's limit is fixed before its packets arrive, because all buffers fill up together when a backup host fails.
// So the host's limit needs no watching, and no guest loses a packet because of what another one sends.
package share

import (
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// A pool has the host's memory divided by memoryShare, and at least minPool bytes.
const memoryShare, minPool = 16, 1 << 30

// Pool is the memory for one purpose. It is safe for concurrent use.
type Pool struct {
	Bytes int // must not change while the pool is in use

	guests atomic.Int64
}

// NewPool returns a pool whose size suits this host.
func NewPool() *Pool { return &Pool{Bytes: max(hostMemory()/memoryShare, minPool)} }

func hostMemory() int {
	var host unix.Sysinfo_t
	_ = unix.Sysinfo(&host) // It fails only for a bad pointer.
	return int(host.Totalram) * int(host.Unit)
}

// Share is one guest's part of a pool. It is safe for concurrent use.
type Share struct {
	pool *Pool
	most int
	left atomic.Bool
}

// Join adds a guest that gets at most so many bytes.
func (p *Pool) Join(most int) *Share {
	p.guests.Add(1)
	return &Share{pool: p, most: most}
}

// Bytes returns the guest's limit, which changes as other guests join and leave.
func (s *Share) Bytes() int { return min(s.most, s.pool.Bytes/int(max(s.pool.guests.Load(), 1))) }

// Leave returns the share to its pool. It may be called again.
func (s *Share) Leave() {
	if !s.left.Swap(true) {
		s.pool.guests.Add(-1)
	}
}
