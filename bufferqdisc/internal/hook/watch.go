package hook

import (
	"fmt"
	"slices"
	"sync"
	"syscall"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
)

const (
	groupTC     = 1 << (unix.RTNLGRP_TC - 1)
	watchBuffer = 1 << 20
)

// Watch receives the events of links, qdiscs and filters in a network namespace. It has no
// goroutine: events wait in its socket until Look.
type Watch struct{ fd int }

// Changes says what has happened to a buffer's devices.
type Changes struct {
	// Down: a device of the buffer's own was not up for a moment, or is gone. The kernel queues
	// this event before the device can come up again, so a short moment is not missed.
	Down bool
	// Touched: a qdisc was removed, a filter added or removed, the tap is gone, or a setting of
	// one of the buffer's own devices was changed.
	Touched bool
}

// NewWatch receives the events from now on.
func NewWatch(h *rtnl.Handle) (*Watch, error) {
	w := &Watch{-1}
	err := h.Do(func() (err error) {
		if w.fd, err = unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE); err != nil {
			return err
		}
		_ = unix.SetsockoptInt(w.fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, watchBuffer) // else a smaller one: see ENOBUFS
		return unix.Bind(w.fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: unix.RTMGRP_LINK | groupTC})
	})
	if err != nil {
		w.Close()
		return nil, fmt.Errorf("netlink events: %w", err)
	}
	return w, nil
}

// Close may be called again, and on nil.
func (w *Watch) Close() {
	if w != nil && w.fd >= 0 {
		unix.Close(w.fd)
		w.fd = -1
	}
}

// Look runs several times in each checkpoint, so it reuses its buffers.
var eventBuffers = sync.Pool{New: func() any { return new(eventBuffer) }}

type eventBuffer [64 << 10]byte

// Look reads the events since its last call that are about a tap or the buffer's own devices,
// all given by number. If events were lost, or after an error, it reports both changes.
func (w *Watch) Look(tap int, own ...int) (c Changes, err error) {
	buf := eventBuffers.Get().(*eventBuffer)
	defer eventBuffers.Put(buf)
	for {
		n, _, err := unix.Recvfrom(w.fd, buf[:], 0)
		switch {
		case err == unix.EAGAIN:
			return c, nil
		case err == unix.EINTR:
			continue
		case err == unix.ENOBUFS:
			c = Changes{true, true}
			continue
		}
		var msgs []syscall.NetlinkMessage
		if err == nil {
			msgs, err = syscall.ParseNetlinkMessage(buf[:n])
		}
		if err != nil {
			return Changes{true, true}, fmt.Errorf("netlink events: %w", err)
		}
		for _, m := range msgs {
			c.add(m, tap, own)
		}
	}
}

func (c *Changes) add(m syscall.NetlinkMessage, tap int, own []int) {
	switch m.Header.Type {
	case unix.RTM_NEWLINK, unix.RTM_DELLINK:
		if len(m.Data) < unix.SizeofIfInfomsg {
			*c = Changes{true, true}
			return
		}
		info := nl.DeserializeIfInfomsg(m.Data)
		gone, ours := m.Header.Type == unix.RTM_DELLINK, slices.Contains(own, int(info.Index))
		c.Down = c.Down || ours && (gone || info.Flags&unix.IFF_UP == 0)
		c.Touched = c.Touched || ours || gone && int(info.Index) == tap
	case unix.RTM_DELQDISC, unix.RTM_NEWTFILTER, unix.RTM_DELTFILTER:
		if len(m.Data) < nl.SizeofTcMsg {
			c.Touched = true
			return
		}
		i := int(nl.DeserializeTcMsg(m.Data).Ifindex)
		c.Touched = c.Touched || i == tap || slices.Contains(own, i)
	}
}
