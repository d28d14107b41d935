// Package inject breaks one call to the kernel after another, for tests of what becomes of a guest's
// network or disks when any of them fails.
package inject

import (
	"cmp"
	"fmt"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// Err is what a broken call says.
var Err = fmt.Errorf("injected: %w", unix.ENOBUFS)

// Fault is one of all calls by the handles that it opens, and perhaps those after it.
type Fault struct {
	At     int    // the call that fails, counted from 1
	On     bool   // and all after it
	DoesIt bool   // it fails after it did its work: the answer was lost
	Failed string // what the first broken call was; empty: none was
	calls  int
}

// Ways are those in which a call can fail.
var Ways = map[string]Fault{"once": {}, "answer lost": {DoesIt: true}, "from then on": {On: true}}

// Open is rtnl.Open.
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
		_ = call()
	}
	return Err
}

// Called is the name of the call that rtnl.Handle.Try is for.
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
