package hostnet

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestLinkCacheListsAgainAfterAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := bridge.NewHost(t)
		host.Must(netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}})) // It is down, so nothing changes later.
		cache, err := OpenLinkCache()
		host.Must(err)
		var last netlink.Link
		want := func(listed bool, when string) {
			t.Helper()
			links, err := cache.list()
			host.Must(err)
			if got := links.named("br0") != last; got != listed {
				t.Errorf("%s: listed the devices: %t, want %t", when, got, listed)
			}
			last = links.named("br0")
		}

		want(true, "at first")
		want(false, "without a change")
		host.Must(netlink.LinkSetMTU(last, 1400))
		host.Must(netlink.LinkSetMTU(last, 1300))
		if want(true, "after two changes"); last.Attrs().MTU != 1300 {
			t.Errorf("got the MTU %d, want 1300", last.Attrs().MTU)
		}
		want(false, "without a further change")
		time.Sleep(linkCacheAge)
		want(true, "when the list is old")
		cache.Close()
		want(true, "after Close")
	})
}

// failing calls do on a thread of its own, on which one system call always fails with ENOMEM.
func failing(t *testing.T, call uint32, do func() error) error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOMEM)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	result := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // The thread ends with this goroutine, and so does its filter.
		listener, err := inject.Install(filter)
		if err == nil {
			defer unix.Close(int(listener))
			err = do()
		}
		check.Send(t, result, err, "the result is delivered")
	}()
	return check.Receive(t, result, "the call returns")
}

func TestLinkCacheThatGetsNoEventsIsNotOpened(t *testing.T) {
	for _, call := range []uint32{unix.SYS_SOCKET, unix.SYS_BIND} {
		if err := failing(t, call, func() error { _, err := OpenLinkCache(); return err }); !errors.Is(err, unix.ENOMEM) {
			t.Errorf("system call %d: got %v, want its failure", call, err)
		}
	}
}

func TestLinkCacheRemembersAChangeThatItCouldNotList(t *testing.T) {
	host := bridge.NewHost(t)
	cache, err := OpenLinkCache()
	host.Must(err)
	defer cache.Close()
	_, err = cache.list()
	host.Must(err)
	host.Must(netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}))
	if failing(t, unix.SYS_SOCKET, func() error { _, err := cache.list(); return err }) == nil {
		t.Error("got a list without a socket, want an error")
	}
	if links, err := cache.list(); err != nil || links.named("br0") == nil {
		t.Errorf("got a list without the new bridge (%v)", err)
	}
}

func TestLinkCacheClosesItsSocketOnce(t *testing.T) {
	cache, err := OpenLinkCache()
	check.Must(t, err)
	fd := fmt.Sprint("/proc/self/fd/", cache.events)
	socket, err := os.Readlink(fd)
	check.Must(t, err)
	cache.Close()
	if now, _ := os.Readlink(fd); now == socket {
		t.Error("the socket is still open")
	}

	next, err := os.Open(os.DevNull) // It gets the lowest free number, which the socket had.
	check.Must(t, err)
	cache.Close()
	check.Must(t, next.Close())
}
