package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"runtime/debug"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/wait"
)

// A daemon must outlive the disk with its log: it could not start again, and its guests need it to leave the host.
// After a failed write, the log is therefore suspended until a test write succeeds. Meanwhile the node neither votes
// nor stores entries (abstain.go), and learns decisions from the leader (borrow.go).

const (
	// termKey is the key of the current term in Raft's stable store.
	termKey = "CurrentTerm"
	// resumeInterval is the time between two attempts to use a suspended log again.
	resumeInterval = time.Second
	// testFile is written in the log's directory before the log itself is touched again.
	testFile = "write-test"
)

// logFaults is what a watchedLog remembers of failed writes.
type logFaults struct {
	mu          sync.Mutex // never held during I/O
	suspension  error      // why writes are rejected
	lastAppend  error      // the result of the last attempt to store entries
	highestTerm uint64     // the highest term that Raft has asked to store
	unsavedTerm uint64     // the highest term that could not be stored, or 0
}

// LogFault returns why this node cannot store its Raft log, or nil. If a write hangs, the error matches
// os.ErrDeadlineExceeded. LogFault does not touch the disk.
func (c *Cluster) LogFault() error { return c.store.wal.fault() }

// fault is like unusable, but a failure to store entries lasts until others have been stored. A test write cannot
// prove that, because the damage may be limited to the log's own file.
func (d *watchedLog) fault() error {
	unusable := d.unusable()
	d.faults.mu.Lock()
	defer d.faults.mu.Unlock()
	return cmp.Or(unusable, d.faults.lastAppend)
}

// unusable returns why the log must not be touched now, or nil.
func (d *watchedLog) unusable() error {
	if d.hangs() {
		return errLogHangs
	}
	d.faults.mu.Lock()
	defer d.faults.mu.Unlock()
	return d.faults.suspension
}

// write makes one change to the log, and suspends the log if that fails. It first stores an unsaved term, so that no
// vote or entry is ever newer than the term on disk.
func (d *watchedLog) write(change func() error) error {
	if err := d.unusable(); err != nil {
		return err
	}
	d.writing.Lock()
	defer d.writing.Unlock()

	err := d.writes.During(func() (err error) {
		defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
		defer recoverPageFault(&err)
		if err := d.saveTerm(); err != nil {
			return err
		}
		return change()
	})
	if err != nil {
		d.setSuspension(err)
		wait.Notify(d.failed)
	}
	return err
}

// recoverPageFault turns an unreadable page of a mapped file into an error. raft-wal maps its stable store.
func recoverPageFault(err *error) {
	switch p := recover().(type) {
	case nil:
	case interface{ Addr() uintptr }:
		*err = fmt.Errorf("read a page of the Raft log: %w", syscall.EIO)
	default:
		panic(p)
	}
}

func (d *watchedLog) setSuspension(cause error) {
	d.faults.mu.Lock()
	defer d.faults.mu.Unlock()
	d.faults.suspension = cause
}

func (d *watchedLog) noteAppend(result error) {
	d.faults.mu.Lock()
	defer d.faults.mu.Unlock()
	d.faults.lastAppend = result
}

// postponeTerm keeps a term in memory, because hashicorp/raft panics if it cannot store one. A restart may forget that
// term. This is harmless, because the node has neither voted nor stored an entry in it.
func (d *watchedLog) postponeTerm(term uint64) {
	d.faults.mu.Lock()
	defer d.faults.mu.Unlock()
	d.faults.highestTerm = max(d.faults.highestTerm, term)
	d.faults.unsavedTerm = d.faults.highestTerm
}

// saveTerm stores a postponed term, if there is one.
func (d *watchedLog) saveTerm() error {
	d.faults.mu.Lock()
	term := d.faults.unsavedTerm
	d.faults.mu.Unlock()
	if term == 0 {
		return nil
	}

	if err := d.WAL.SetUint64([]byte(termKey), term); err != nil {
		return fmt.Errorf("store the term: %w", err)
	}

	d.faults.mu.Lock()
	defer d.faults.mu.Unlock()
	if d.faults.unsavedTerm == term {
		d.faults.unsavedTerm = 0
	}
	return nil
}

// GetUint64 implements raft.StableStore. It is the first read of a vote, and must not touch a dead disk's mapped pages.
func (d *watchedLog) GetUint64(key []byte) (uint64, error) {
	if err := d.unusable(); err != nil {
		return 0, err
	}
	return d.WAL.GetUint64(key)
}

// tryResume ends a suspension if the disk works again. If raft-wal has failed to start a new segment, it rejects all
// entries until it is opened again, so the process exits.
func (d *watchedLog) tryResume() {
	cause := d.unusable()
	if cause == nil || errors.Is(cause, errLogHangs) {
		return
	}
	if durable.Replace(filepath.Join(d.dir, testFile), []byte(testFile)) != nil {
		return
	}

	if errors.Is(cause, wal.ErrSealed) {
		d.exit(fmt.Sprintf("the log in %s could not be continued in a new file, see the error before this one; "+
			"hamgr exits, and continues with its log when it is started again", d.dir))
		return
	}
	d.setSuspension(nil)
}

// resumeLog retries a suspended log until the cluster is closed.
func (c *Cluster) resumeLog() {
	for wait.Sleep(c.ctx, resumeInterval) == nil {
		c.store.wal.tryResume()
	}
}

// StoreLogs implements raft.LogStore.
func (d *watchedLog) StoreLogs(logs []*raft.Log) error {
	return d.write(func() error {
		err := d.WAL.StoreLogs(logs)
		d.noteAppend(err)
		return err
	})
}

// DeleteRange implements raft.LogStore.
func (d *watchedLog) DeleteRange(first, last uint64) error {
	return d.write(func() error { return d.WAL.DeleteRange(first, last) })
}

// Set implements raft.StableStore.
func (d *watchedLog) Set(key, value []byte) error {
	return d.write(func() error { return d.WAL.Set(key, value) })
}

// SetUint64 implements raft.StableStore.
func (d *watchedLog) SetUint64(key []byte, value uint64) error {
	if string(key) != termKey {
		return d.write(func() error { return d.WAL.SetUint64(key, value) })
	}

	// Heartbeats store terms concurrently. One that has waited for a stalled disk must not overwrite a newer one.
	d.postponeTerm(value)
	_ = d.write(func() error { return nil }) // After an error, the term stays postponed.
	return nil
}
