package storage

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hamgr/hamgr/storage/wire"
)

// Each writer has a claim, which has an entry in the account of each file system that it writes to. It may use the free
// space there, less the host's reserve and less what is still promised to the claims ahead of it. Claims are ranked by
// priority, and then by age. A writer that runs short takes space back from those with a lower priority.

// Priority ranks the users of a file system.
type Priority int32

// The priorities, from low to high.
const (
	PriorityNone    Priority = iota // leftovers that nobody is waiting for
	PrioritySeed                    // seeds and snapshots, on which no failover depends
	PriorityResync                  // a session before its first commit
	PriorityReplica                 // a replica that protects its guest
)

var accounts struct {
	sync.Mutex
	claims []*Claim // oldest first
}

// Claim is the space that a copy or a snapshot uses, or has been promised. It is safe for concurrent use.
type Claim struct {
	reclaim  func(FileSystem, Priority) bool
	giveUp   func(FileSystem) bool // see AskBeforeGivingUp
	evicted  atomic.Bool           // set while accounts is locked
	emptying sync.RWMutex          // read-locked while an eviction truncates the owner's files

	// accounts guards the rest.
	priority       Priority
	promised, used map[FileSystem]int64       // the size that the owner is expected to reach, and its present size
	expendable     map[FileSystem][]*os.File  // the files that an eviction may empty
	end            func()                     // ends an evicted owner and releases the claim; nil if exempt
	gates          map[FileSystem]*sync.Mutex // see gate
}

// NewClaim returns a claim without space. When space is short, it calls reclaim with its priority. reclaim deletes one
// copy on that file system that is not open and has a lower priority, and reports whether it has found one. It may be
// nil. The caller must release the claim, or pass it to Disks.Use.
func NewClaim(p Priority, reclaim func(FileSystem, Priority) bool) *Claim {
	c := unlistedClaim(p)
	c.reclaim = reclaim
	c.update(func() { accounts.claims = append(accounts.claims, c) })
	return c
}

// AskBeforeGivingUp sets the function that a copy calls when it runs out of space before its first commit, and nothing
// is left to free on that file system. A staged resync gives up its stale replica only if ask returns true. Without
// such a function it always does. Call AskBeforeGivingUp before Disks.Use.
func (c *Claim) AskBeforeGivingUp(ask func(FileSystem) bool) { c.giveUp = ask }

// unlistedClaim returns a claim that is promised nothing, cannot be evicted, and need not be released.
func unlistedClaim(p Priority) *Claim {
	return &Claim{
		priority: p,
		promised: map[FileSystem]int64{},
		used:     map[FileSystem]int64{},
		gates:    map[FileSystem]*sync.Mutex{},
	}
}

// update runs change while the accounts are locked.
func (*Claim) update(change func()) {
	accounts.Lock()
	defer accounts.Unlock()
	change()
}

// Release removes the claim from the accounts.
func (c *Claim) Release() {
	c.emptying.Lock() // The files may get a new owner afterwards.
	defer c.emptying.Unlock()
	c.update(func() {
		accounts.claims = slices.DeleteFunc(accounts.claims, func(other *Claim) bool { return other == c })
	})
}

// Promise sets the space for a whole copy of the disks in dir and pools aside. It frees space if necessary, and returns
// the number of bytes that are still missing on each file system that lacks some.
func (c *Claim) Promise(dir string, disks []wire.Disk, pools Pools) (missing map[FileSystem]uint64) {
	missing = map[FileSystem]uint64{}
	for _, disk := range disks {
		at := existingAncestor(cmp.Or(pools[disk.Target], dir))
		v, err := capacityAt(at)
		var needed int64
		c.update(func() {
			c.promised[v.id] += int64(disk.Allocated)
			needed = c.outstanding(v.id)
		})
		for err == nil && c.available(v) < needed && c.freeOn(v.id) {
			v, err = capacityAt(at)
		}
		if short := needed - c.available(v); err == nil && short > 0 {
			missing[v.id] = uint64(short)
		}
	}
	return missing
}

// fulfil records that the owner has reached its full size, and sets its priority.
func (c *Claim) fulfil(p Priority) {
	c.update(func() {
		clear(c.promised)
		c.priority = p
	})
}

func (c *Claim) outstanding(on FileSystem) int64 { return max(0, c.promised[on]-c.used[on]) }

// Space is the state of one file system, as the owner of a claim sees it.
type Space struct {
	On FileSystem
	// Available is how many more bytes the owner may write. It is negative if the file system is overcommitted, or if a
	// part of the host's reserve is in use.
	Available int64
	// Promised is how many bytes the claims ahead of this one still expect to write. Available excludes them.
	Promised int64
	// Free is the number of free bytes, including the host's reserve.
	Free int64
	// CopiesOnWrite means that overwriting a block takes space too.
	CopiesOnWrite bool
}

// Space examines the file system that contains a path, or would contain it. It changes nothing.
func (c *Claim) Space(path string) (Space, error) {
	v, err := capacityAt(existingAncestor(path))
	if err != nil {
		return Space{}, fmt.Errorf("examine the file system of %s: %w", path, err)
	}
	return c.spaceIn(v), nil
}

func (c *Claim) spaceIn(v capacity) Space {
	accounts.Lock()
	defer accounts.Unlock()
	s := Space{On: v.id, Free: v.room() + v.reserve(), CopiesOnWrite: v.copiesOnWrite()}
	older := true // the loop has not reached c yet
	for _, other := range accounts.claims {
		older = older && other != c
		if other.priority > c.priority || other.priority == c.priority && older {
			s.Promised += other.outstanding(v.id)
		}
	}

	s.Available = v.room() - s.Promised
	if c.priority == PrioritySeed { // The next checkpoints of the replicas should not have to wait for an eviction.
		s.Available -= min(v.reserve(), maxStaged)
	}
	return s
}

func (c *Claim) available(v capacity) int64 { return c.spaceIn(v).Available }
