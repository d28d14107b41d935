package rtnl

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
)

// Handle wraps netlink.Handle. It adds timeouts, retries interrupted queries, and lets tests inject failures.
type Handle struct {
	*netlink.Handle
	requests  *os.File   // the socket for Execute
	executing sync.Mutex // keeps each answer with its request
	// Try, if not nil, is called instead of each kernel call, which it may run or replace with an error.
	Try func(call func() error) error
}

// Opener is the type of Open, which tests replace.
type Opener func(others ...int) (*Handle, error)

// Open opens NETLINK_ROUTE and the other given families in the calling thread's network namespace. Any thread may use
// the handle afterwards.
func Open(others ...int) (*Handle, error) {
	h, err := netlink.NewHandle(append(others, unix.NETLINK_ROUTE)...)
	if err != nil {
		return nil, fmt.Errorf("netlink: %w", err)
	}
	all := &Handle{Handle: h}
	all.requests, err = openRequests()
	if err := errors.Join(err, h.SetSocketTimeout(Timeout)); err != nil {
		all.Close()
		return nil, fmt.Errorf("netlink: %w", err)
	}
	return all, nil
}

// Close closes the sockets. It may be called more than once.
func (h *Handle) Close() {
	h.requests.Close() // It may be nil.
	h.Handle.Close()
}

// Do runs a kernel call, through Try if that is set.
func (h *Handle) Do(call func() error) error {
	if h.Try != nil {
		return h.Try(call)
	}
	return Explain(call())
}

func change[T any](h *Handle, it T, call func(T) error) error {
	return h.Do(func() error { return call(it) })
}

func query[T any](h *Handle, question func() (T, error)) (answer T, err error) {
	err = h.Do(func() (err error) {
		answer, err = retryQuery(question)
		return err
	})
	return answer, err
}

// queryFor is like query, for a function with one argument.
func queryFor[Q, T any](h *Handle, it Q, question func(Q) (T, error)) (T, error) {
	return query(h, func() (T, error) { return question(it) })
}

// Execute sends a request that the library has no method for. It must have the flag NLM_F_ACK.
func (h *Handle) Execute(req *nl.NetlinkRequest) error {
	return h.Do(func() error {
		raw, err := h.requests.SyscallConn()
		if err != nil {
			return err
		}
		h.executing.Lock()
		defer h.executing.Unlock()
		return sockets.Control(raw, func(fd int) error { return exchange(fd, req.Serialize()) })
	})
}

// openRequests opens a socket that receives only from the kernel. It is blocking, so Go's poller does not watch it, and
// an answer wakes no thread.
func openRequests() (*os.File, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "netlink"), unix.Connect(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK})
}

// exchange sends a request, and returns the error in its acknowledgement. The kernel handles a request during the write,
// so there is nothing to wait for. Each epoch has two requests, for which package netlink would allocate 128 KiB.
func exchange(fd int, request []byte) error {
	if _, err := unix.Write(fd, request); err != nil {
		return err
	}
	var answer [unix.SizeofNlMsghdr + unix.SizeofNlMsgerr]byte // The kernel drops the rest.
	for binary.NativeEndian.Uint16(answer[4:]) != unix.NLMSG_ERROR {
		if _, _, err := unix.Recvfrom(fd, answer[:], unix.MSG_DONTWAIT); err != nil {
			return err
		}
	}
	if code := int32(binary.NativeEndian.Uint32(answer[unix.SizeofNlMsghdr:])); code != 0 {
		return unix.Errno(-code)
	}
	return nil
}

// Queries. They are retried if the answer is incomplete or late.

func (h *Handle) LinkList() ([]netlink.Link, error) { return query(h, h.Handle.LinkList) }
func (h *Handle) LinkByName(name string) (netlink.Link, error) {
	return queryFor(h, name, h.Handle.LinkByName)
}
func (h *Handle) LinkByIndex(index int) (netlink.Link, error) {
	return queryFor(h, index, h.Handle.LinkByIndex)
}
func (h *Handle) QdiscList(l netlink.Link) ([]netlink.Qdisc, error) {
	return queryFor(h, l, h.Handle.QdiscList)
}
func (h *Handle) RouteGet(to net.IP) ([]netlink.Route, error) {
	return queryFor(h, to, h.Handle.RouteGet)
}
func (h *Handle) LinkGetProtinfo(l netlink.Link) (netlink.Protinfo, error) {
	return queryFor(h, l, h.Handle.LinkGetProtinfo)
}
func (h *Handle) XfrmStateList(family int) ([]netlink.XfrmState, error) {
	return queryFor(h, family, h.Handle.XfrmStateList)
}
func (h *Handle) XfrmPolicyList(family int) ([]netlink.XfrmPolicy, error) {
	return queryFor(h, family, h.Handle.XfrmPolicyList)
}
func (h *Handle) FilterList(l netlink.Link, parent uint32) ([]netlink.Filter, error) {
	return query(h, func() ([]netlink.Filter, error) { return h.Handle.FilterList(l, parent) })
}
func (h *Handle) AddrList(l netlink.Link, family int) ([]netlink.Addr, error) {
	return query(h, func() ([]netlink.Addr, error) { return h.Handle.AddrList(l, family) })
}

// RoutesIn lists the routes in a routing table.
func (h *Handle) RoutesIn(family, table int) ([]netlink.Route, error) {
	return query(h, func() ([]netlink.Route, error) {
		return h.RouteListFiltered(family, &netlink.Route{Table: table}, netlink.RT_FILTER_TABLE)
	})
}

// Rules lists the routing rules.
func (h *Handle) Rules(family int) ([]netlink.Rule, error) { return queryFor(h, family, h.RuleList) }

// Changes. They are never retried, because a change that timed out may have been made.

func (h *Handle) LinkAdd(l netlink.Link) error   { return change(h, l, h.Handle.LinkAdd) }
func (h *Handle) LinkDel(l netlink.Link) error   { return change(h, l, h.Handle.LinkDel) }
func (h *Handle) LinkSetUp(l netlink.Link) error { return change(h, l, h.Handle.LinkSetUp) }
func (h *Handle) LinkSetTxQLen(l netlink.Link, n int) error {
	return h.Do(func() error { return h.Handle.LinkSetTxQLen(l, n) })
}
func (h *Handle) LinkSetIP6AddrGenMode(l netlink.Link, mode int) error {
	return h.Do(func() error { return h.Handle.LinkSetIP6AddrGenMode(l, mode) })
}
func (h *Handle) AddrReplace(l netlink.Link, a *netlink.Addr) error {
	return h.Do(func() error { return h.Handle.AddrReplace(l, a) })
}
func (h *Handle) NeighSet(n *netlink.Neigh) error         { return change(h, n, h.Handle.NeighSet) }
func (h *Handle) QdiscAdd(q netlink.Qdisc) error          { return change(h, q, h.Handle.QdiscAdd) }
func (h *Handle) QdiscReplace(q netlink.Qdisc) error      { return change(h, q, h.Handle.QdiscReplace) }
func (h *Handle) QdiscDel(q netlink.Qdisc) error          { return change(h, q, h.Handle.QdiscDel) }
func (h *Handle) FilterAdd(f netlink.Filter) error        { return change(h, f, h.Handle.FilterAdd) }
func (h *Handle) FilterReplace(f netlink.Filter) error    { return change(h, f, h.Handle.FilterReplace) }
func (h *Handle) FilterDel(f netlink.Filter) error        { return change(h, f, h.Handle.FilterDel) }
func (h *Handle) XfrmStateAdd(s *netlink.XfrmState) error { return change(h, s, h.Handle.XfrmStateAdd) }
func (h *Handle) XfrmStateDel(s *netlink.XfrmState) error { return change(h, s, h.Handle.XfrmStateDel) }
func (h *Handle) XfrmPolicyAdd(p *netlink.XfrmPolicy) error {
	return change(h, p, h.Handle.XfrmPolicyAdd)
}
func (h *Handle) XfrmPolicyDel(p *netlink.XfrmPolicy) error {
	return change(h, p, h.Handle.XfrmPolicyDel)
}
