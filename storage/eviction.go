package storage

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// A writer that runs short takes space back from a seed, a snapshot or a resync. The victim may also have files on a
// frozen file system, and may be blocked there while it holds its locks. The writer therefore only empties the victim's
// files on its own file system, without those locks. A goroutine ends the victim and removes the rest.

// evictionWait is how long a writer waits for the end of a victim whose files it could not empty.
const evictionWait = time.Second

// errEvicted is the error of a seed, a snapshot or a resync whose space was taken back.
var errEvicted = fmt.Errorf("%w: a replica needs the space", unix.ENOSPC)

// evictOn evicts the youngest claim of the lowest priority that has space to give on a file system. It reports whether
// there was one.
func (c *Claim) evictOn(on FileSystem) bool {
	var victim *Claim
	var files []*os.File
	var end func()
	c.update(func() {
		highest := c.priority - 1
		for _, other := range accounts.claims {
			if other.priority <= highest && other.used[on] > 0 && len(other.expendable[on]) > 0 {
				victim, highest = other, other.priority
			}
		}
		if victim != nil {
			victim.evicted.Store(true)
			clear(victim.promised)
			files, end = victim.expendable[on], victim.end
		}
	})
	if victim == nil {
		return false
	}

	err := victim.empty(on, files)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		end()
	}()
	if err != nil { // Its owner is probably closing it already.
		select {
		case <-ended:
		case <-time.After(evictionWait):
		}
	}
	c.update(func() { delete(victim.expendable, on) })
	return true
}

// empty truncates files of an evicted claim. Deleting them would free nothing while a standby has them open.
func (c *Claim) empty(on FileSystem, files []*os.File) (err error) {
	c.emptying.RLock()
	defer c.emptying.RUnlock()
	gate := c.gate(on)
	gate.Lock()
	defer gate.Unlock()

	for _, f := range files {
		err = errors.Join(err, f.Truncate(0))
	}
	return err
}

// gate returns the lock that keeps the owner's writes to a file system apart from an eviction.
func (c *Claim) gate(on FileSystem) *sync.Mutex {
	accounts.Lock()
	defer accounts.Unlock()
	if c.gates[on] == nil {
		c.gates[on] = new(sync.Mutex)
	}
	return c.gates[on]
}

// exempt ends the time in which a claim can be evicted. It returns errEvicted if that has happened already.
func (c *Claim) exempt() (err error) {
	c.update(func() {
		if c.evicted.Load() {
			err = errEvicted
			return
		}
		c.end, c.expendable = nil, nil
	})
	return err
}
