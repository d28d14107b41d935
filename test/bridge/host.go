package bridge

import (
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

// Host is a network namespace that exists for the duration of a test. Its methods stop the test if they fail.
type Host struct {
	testing.TB
	Space netns.NsHandle
}

// NewHost creates a Host, and moves the test's thread into it.
func NewHost(t testing.TB) Host {
	t.Helper()
	check.NeedRoot(t)
	runtime.LockOSThread() // It is never unlocked, so the thread exits with the test.
	space, err := netns.New()
	h := Host{t, space}
	h.Must(err)
	t.Cleanup(func() { space.Close() })
	return h
}

// Enter moves the test's thread to the host.
func (h Host) Enter() { h.Must(netns.Set(h.Space)) }

// Must stops the test if err is not nil.
func (h Host) Must(err error) { h.Helper(); check.Must(h, err) }

// Traces returns the result of the function Traces on this host.
func (h Host) Traces() string {
	h.Helper()
	h.Enter()
	all, err := Traces()
	h.Must(err)
	return all
}

// WantTraces fails the test if the devices, qdiscs or filters have changed.
func (h Host) WantTraces(before string) {
	h.Helper()
	if after := h.Traces(); after != before {
		h.Errorf("there is:\n%s\nand was\n%s", after, before)
	}
}

// Link returns the device with the given name.
func (h Host) Link(name string) netlink.Link { return ByName(h, name) }

// Up brings devices up.
func (h Host) Up(names ...string) {
	h.Helper()
	for _, name := range names {
		h.Must(netlink.LinkSetUp(h.Link(name)))
	}
}

// Bridge creates a bridge, and brings it up.
func (h Host) Bridge(name string) {
	h.Helper()
	h.Must(Make(name))
	h.Up(name)
}

// Tap creates a tap, adds it to a bridge if one is named, and returns QEMU's end of it.
func (h Host) Tap(name, bridge string) int {
	h.Helper()
	fd, err := OpenTAP(name)
	h.Must(err)
	h.Cleanup(func() { unix.Close(fd) })
	if bridge != "" {
		h.Must(PlugIn(bridge, name))
	}
	return fd
}
