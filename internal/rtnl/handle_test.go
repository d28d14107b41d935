package rtnl_test

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestOpenNeedsEachSocketAndItsPeer(t *testing.T) {
	sockets := 0
	for name, fails := range map[string]func(inject.Notification) bool{
		"the second socket": func(n inject.Notification) bool {
			if n.Call == unix.SYS_SOCKET {
				sockets++
			}
			return n.Call == unix.SYS_SOCKET && sockets == 2
		},
		"the peer": func(n inject.Notification) bool { return n.Call == unix.SYS_CONNECT },
	} {
		var err error
		calls := []int32{unix.SYS_SOCKET, unix.SYS_CONNECT}
		check.Must(t, inject.Calls(calls, func(n inject.Notification) unix.Errno {
			if fails(n) {
				return unix.ENOMEM
			}
			return 0
		}, func() { _, err = rtnl.Open() }))
		if !errors.Is(err, unix.ENOMEM) {
			t.Errorf("without %s: got %v, want ENOMEM", name, err)
		}
	}
}
