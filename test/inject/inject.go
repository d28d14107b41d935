// Package inject makes each call to the kernel fail in turn, to test what happens to a guest's network or disks.
package inject

import (
	"cmp"
	"fmt"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// Err is the error that a failed call returns.
var Err = fmt.Errorf("injected: %w", unix.ENOBUFS)

// Fault makes one call of the handles that it opens fail, and optionally all later calls.
type Fault struct {
	At     int    // the call that fails, counted from 1
	On     bool   // all later calls fail too
	DoesIt bool   // the call takes effect, but its reply is lost
	Failed string // the name of the first failed call; empty if none has failed
	calls  int
}

// Ways lists the ways in which a call can fail.
var Ways = map[string]Fault{"once": {}, "answer lost": {DoesIt: true}, "from then on": {On: true}}

// Open is like rtnl.Open, but the handle's calls are subject to the fault.
func (f *Fault) Open(others ...int) (*rtnl.Handle, error) {
	h, err := rtnl.Open(others...)
	if err == nil {
		h.Try = f.try
	}
	return h, err
}

func (f *Fault) try(call func() error) error {
	if f.calls++; f.calls != f.At && (!f.On || f.calls < f.At) {
		return call()
	}
	if f.Failed == "" {
		f.Failed = Called()
	}
	if f.DoesIt {
		_ = call() // The injected error replaces the real result.
	}
	return Err
}

// Called returns the name of the call that has invoked rtnl.Handle.Try.
func Called() string {
	pcs := make([]uintptr, 10)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs)])
	for {
		f, more := frames.Next()
		_, name, _ := strings.Cut(f.Function, "(*Handle).")
		if !more || name != "" && name != "Do" {
			return cmp.Or(name, f.Function)
		}
	}
}
