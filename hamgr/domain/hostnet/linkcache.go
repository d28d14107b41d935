package hostnet

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// linkCacheAge limits the age of a cached list, because the kernel does not announce a change of every attribute.
const linkCacheAge = 5 * time.Second

// LinkCache shares one list of the host's network devices among the guests that poll it. Each guest adds devices, so
// separate lists would cost the square of their number. It is safe for concurrent use, and a nil LinkCache lists the
// devices at each call.
type LinkCache struct {
	mu       sync.Mutex
	events   int // a netlink socket, to which the kernel sends each change before the change returns; -1 once closed
	links    linkList
	listedAt time.Time // zero if links is outdated
}

// OpenLinkCache returns a cache for the calling thread's network namespace. The caller must close it.
func OpenLinkCache() (*LinkCache, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("open a netlink socket: %w", err)
	}
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: unix.RTMGRP_LINK}); err != nil {
		return nil, errors.Join(fmt.Errorf("subscribe to changes of network devices: %w", err), unix.Close(fd))
	}
	return &LinkCache{events: fd}, nil
}

// Close makes later calls list the devices each time.
func (c *LinkCache) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_ = unix.Close(c.events)
	c.events = -1
}

// list returns the current devices. The caller must not change them.
func (c *LinkCache) list() (linkList, error) {
	if c == nil {
		return listLinks()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.drain() && time.Since(c.listedAt) < linkCacheAge {
		return c.links, nil
	}
	c.listedAt = time.Time{}
	links, err := listLinks()
	if err == nil {
		c.links, c.listedAt = links, time.Now()
	}
	return links, err
}

// drain discards the waiting events, and reports whether a device may have changed. An error counts as a change,
// because the socket may have overflowed.
func (c *LinkCache) drain() (changed bool) {
	for {
		_, err := unix.Read(c.events, make([]byte, 1))
		if err != nil {
			return changed || !errors.Is(err, unix.EAGAIN)
		}
		changed = true
	}
}
