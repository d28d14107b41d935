// Package faultfs is a file system for tests that can fail at any single system call, and that can lose power. It is
// much faster than package volume, and its faults are repeatable.
//
// The files are on a tmpfs. The process intercepts its own file operations (trap.c), injects the faults, and records
// what each flush has made durable. That lasts until it exits, and it cannot start other programs meanwhile, so a test
// needs a package of its own. The package needs root.
package faultfs

// #include "trap.h"
import "C"

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Calls is a set of kinds of system calls.
type Calls int

// The kinds of system calls.
const (
	Reads      Calls = C.READS       // pread, and opening an existing file
	Writes     Calls = C.WRITES      // pwrite, and every change of a directory, a file's size, allocation or attributes
	Flushes    Calls = C.FLUSHES     // fsync and fdatasync
	WriteBacks Calls = C.WRITE_BACKS // the calls of sync_file_range that report errors
)

// Fault is something that happens just before a system call on the file system.
type Fault struct {
	Calls Calls // the calls that count
	After int   // how many of them succeed first

	// Error is the result of the call. If a flush or a write-back fails, the file loses the data that was not durable.
	Error unix.Errno
	// Lasting makes all further calls of these kinds fail too.
	Lasting bool
	// Kill acts as if the process were killed: from this call on, no file can be changed on any file system.
	Kill bool
	// Fill takes away all free space of the call's file system, until the next call of Resize.
	Fill bool
}

// FS is the file system, and a second one that shares its faults. A process can have only one. It is safe for
// concurrent use.
type FS struct {
	*Tmpfs
	Second *Tmpfs
}

// New mounts the file systems, and starts to intercept the calls of the process.
func New() (*FS, error) {
	var mounts [C.MOUNTS]*Tmpfs
	for i := range mounts {
		var err error
		if mounts[i], err = NewTmpfs(); err != nil {
			return nil, err
		}
		if result, err := C.faultfs_add(C.int(i), C.int(mounts[i].mount), C.CString(mounts[i].dir+"/")); result != 0 {
			return nil, fmt.Errorf("examine the tmpfs: %w", err)
		}
	}
	if result, err := C.faultfs_start(); result != 0 {
		return nil, fmt.Errorf("install the seccomp filter: %w", err)
	}
	return &FS{mounts[0], mounts[1]}, nil
}

// Freeze blocks every change to the second file system until thaw is called, but for at most limit of real time. thaw
// reports whether it has come in time. The clock of testing/synctest stands still while a call is blocked.
func (*FS) Freeze(limit time.Duration) (thaw func() (inTime bool)) {
	C.faultfs_freeze(1, C.int(limit/time.Second))
	return func() bool { return bool(C.faultfs_thaw()) }
}

// Blocked returns the number of calls that are waiting for the end of Freeze.
func (*FS) Blocked() int { return int(C.faultfs_blocked()) }

// Inject replaces the pending fault. The zero value removes it.
func (*FS) Inject(f Fault) {
	C.faultfs_inject(C.struct_fault{
		calls: C.int(f.Calls), after: C.int(f.After), error: C.int(f.Error),
		lasting: C.bool(f.Lasting), kill: C.bool(f.Kill), fill: C.bool(f.Fill),
	})
}

// Kill has the effect of Fault.Kill immediately. It lasts until the next call of Inject.
func (*FS) Kill() { C.faultfs_inject(C.struct_fault{kill: true, fired: true}) }

// Fired reports whether the last injected fault has happened.
func (*FS) Fired() bool { return bool(C.faultfs_fault().fired) }

// Killed reports whether the process counts as killed.
func (*FS) Killed() bool {
	f := C.faultfs_fault()
	return bool(f.fired && f.kill)
}

// SetClock sets the modification time that pwrite, fallocate, truncate, ftruncate and utimensat give to a file, for a
// test whose clock is simulated.
func (*FS) SetClock(now time.Time) {
	C.faultfs_set_clock(C.struct_timespec{tv_sec: C.long(now.Unix()), tv_nsec: C.long(now.Nanosecond())})
}

// Reset removes the fault and all files.
func (f *FS) Reset() error {
	f.Inject(Fault{})
	C.faultfs_forget()
	return errors.Join(f.Clear(), f.Second.Clear())
}
