// Package netspace runs functions in other network namespaces. The sockets and processes that they create stay in those
// namespaces.
package netspace

import (
	"context"
	"net"
	"runtime"
	"time"

	"github.com/vishvananda/netns"
)

// OnThread runs a function on a thread that exits afterwards, so the function may change the thread's namespaces.
func OnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked
		done <- f()
	}()
	return <-done
}

// In runs a function in a namespace.
func In(ns netns.NsHandle, f func() error) error {
	return OnThread(func() error {
		if err := netns.Set(ns); err != nil {
			return err
		}
		return f()
	})
}

// Of runs a function in the namespace of a process.
func Of(pid int, f func() error) error {
	ns, err := netns.GetFromPid(pid)
	if err != nil {
		return err
	}
	defer ns.Close()
	return In(ns, f)
}

// keepAlive ends a connection after about five minutes in which the peer's kernel has not responded, which is longer
// than any outage that a test allows. If a request stays unanswered without that error, the server itself is stuck.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 15 * time.Second, Count: 20}

// Dial is net.Dialer's DialContext in the namespace of a process. It uses TCP keepalives, and never Multipath TCP.
func Dial(ctx context.Context, pid int, network, addr string) (conn net.Conn, err error) {
	d := net.Dialer{KeepAliveConfig: keepAlive}
	d.SetMultipathTCP(false)
	err = Of(pid, func() (err error) {
		conn, err = d.DialContext(ctx, network, addr)
		return err
	})
	return conn, err
}
