package storage

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
)

// Each file system has an account, which lists the claims of those who write to it. A writer may use the free space,
// less the host's reserve and less what is still promised to the claims ahead of it. Claims are ranked by priority, and
// then by age. A writer that runs short takes space back from those with a lower priority.

const (
	// plenty is more than all replicas of a host write between two checks of the free space, in bytes.
	plenty = 4 << 30
	// maxReserve limits the host's reserve, which is 5% of a file system. The Raft log and the images of other guests
	// may be there too.
	maxReserve = 1 << 30
)

// Priority ranks the users of a file system.
type Priority int32

// The priorities, from low to high.
const (
	PriorityNone    Priority = iota // leftovers that nobody is waiting for
	PrioritySeed                    // seeds and snapshots, on which no failover depends
	PriorityResync                  // a session before its first commit
	PriorityReplica                 // a replica that protects its guest
)

var accounts = struct {
	sync.Mutex
	claims map[uint64][]*Claim // by device, oldest first
}{claims: map[uint64][]*Claim{}}

// Claim is an entry in the account of a file system. It is safe for concurrent use.
type Claim struct {
	dir     string // an existing directory on the file system
	device  uint64
	reclaim func(*Claim) bool

	priority       atomic.Int32
	promised, used atomic.Int64 // the size that the owner is expected to reach, and its present size
	evict          func()       // ends the owner, frees its space and releases the claim; guarded by accounts
}

// NewClaim joins the account of the file system that contains dir, or will contain it. When space is short, the claim
// calls reclaim, which deletes one copy that is not open and reports whether it has found one. reclaim may be nil. The
// caller must release the claim, or pass it to Disks.Use.
func NewClaim(dir string, p Priority, reclaim func(*Claim) bool) *Claim {
	c := unlistedClaim(dir, p)
	c.reclaim = reclaim
	accounts.Lock()
	defer accounts.Unlock()
	accounts.claims[c.device] = append(accounts.claims[c.device], c)
	return c
}

// unlistedClaim returns a claim that is promised nothing, cannot be evicted, and need not be released.
func unlistedClaim(dir string, p Priority) *Claim {
	var stat unix.Stat_t
	for unix.Stat(dir, &stat) != nil && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	c := &Claim{dir: dir, device: stat.Dev}
	c.priority.Store(int32(p))
	return c
}

// Release removes the claim from its account.
func (c *Claim) Release() {
	accounts.Lock()
	defer accounts.Unlock()
	accounts.claims[c.device] = slices.DeleteFunc(accounts.claims[c.device], func(other *Claim) bool { return other == c })
}

// Outranks reports whether the claim may take the space of files in dir that have the given priority.
func (c *Claim) Outranks(dir string, p Priority) bool {
	return Priority(c.priority.Load()) > p && unlistedClaim(dir, p).device == c.device
}

// Promise sets the space for a whole copy of the disks aside. It frees space if necessary, and returns the number of
// bytes that are still missing.
func (c *Claim) Promise(disks []wire.Disk) (missing uint64) {
	for _, disk := range disks {
		c.promised.Add(int64(disk.Allocated))
	}
	for {
		available, err := c.available()
		if err != nil || available >= c.outstanding() {
			return 0
		}
		if !c.free() {
			return uint64(c.outstanding() - available)
		}
	}
}

// fulfil records that the owner has reached its full size, and sets its priority.
func (c *Claim) fulfil(p Priority) {
	c.promised.Store(0)
	c.priority.Store(int32(p))
}

func (c *Claim) outstanding() int64 { return max(0, c.promised.Load()-c.used.Load()) }

// available returns how many more bytes the claim's owner may write. It is negative if the file system is overcommitted.
func (c *Claim) available() (int64, error) {
	bytes, reserve, err := freeSpace(c.dir)
	own, older := c.priority.Load(), true
	if Priority(own) == PrioritySeed { // The next checkpoints of the replicas should not have to wait for an eviction.
		bytes -= min(reserve, maxStaged)
	}
	accounts.Lock()
	defer accounts.Unlock()
	for _, other := range accounts.claims[c.device] {
		older = older && other != c
		if p := other.priority.Load(); p > own || p == own && older {
			bytes -= other.outstanding()
		}
	}
	return bytes, err
}

// free deletes a copy that is not open, or else evicts the last claim of the lowest priority. It reports whether there
// was anything to free. The caller must hold no lock of a copy.
func (c *Claim) free() bool {
	if c.reclaim != nil && c.reclaim(c) {
		return true
	}
	var evict func()
	accounts.Lock()
	highest := c.priority.Load() - 1
	for _, other := range accounts.claims[c.device] {
		if p := other.priority.Load(); p <= highest && other.evict != nil && other.used.Load() > 0 {
			evict, highest = other.evict, p
		}
	}
	accounts.Unlock()
	if evict != nil {
		evict()
	}
	return evict != nil
}

func (c *Claim) onEviction(evict func()) {
	accounts.Lock()
	defer accounts.Unlock()
	c.evict = evict
}

// errEvicted is the error of a seed, a snapshot or a resync whose space was taken back.
var errEvicted = fmt.Errorf("%w: a replica needs the space", unix.ENOSPC)

func errReserved(dir string) error {
	return fmt.Errorf("storage: %w: the remaining space in %s is reserved for the host", unix.ENOSPC, dir)
}

// isFull reports whether a write was rejected for lack of space, without harm to the copy.
func isFull(err error) bool { return errors.Is(err, unix.ENOSPC) && !errors.Is(err, ErrBroken) }

// Room returns the free bytes of a directory's file system beyond the host's reserve, or 0 if that is not known.
func Room(dir string) uint64 {
	bytes, _, _ := freeSpace(dir)
	return uint64(max(bytes, 0))
}

// Short reports whether Room is known to be less than need bytes.
func Short(dir string, need uint64) bool {
	bytes, _, err := freeSpace(dir)
	return err == nil && need > uint64(max(bytes, 0))
}

// freeSpace returns the free bytes beyond the host's reserve, which are negative if a part of the reserve is in use.
func freeSpace(dir string) (bytes, reserve int64, err error) {
	var fs unix.Statfs_t
	err = unix.Statfs(dir, &fs)
	reserve = int64(min(fs.Blocks*uint64(fs.Bsize)/20, maxReserve))
	return int64(fs.Bavail*uint64(fs.Bsize)) - reserve, reserve, err
}
