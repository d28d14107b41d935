package input

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/bufferqdisc/internal/tapdev"
	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	recorderPrefix = "hi" // of the names of TAPs that hold packets, at the backup
	mirrorPrefix   = "hw" // at the primary
	holdQueue      = 20000
	vnetSize       = tapdev.VnetLen
)

// source is one tap of the primary, whose packets are copied.
type source struct {
	tap     *hook.Tap
	several bool         // it has more than one queue (<driver queues='N'/>)
	tunnel  netlink.Link // nil: nothing is copied
	hold    *os.File     // a TAP of ours, in whose queue packets wait that come during a pause; it exists until the file is closed
	send    int          // packet socket on the tap; it sends past the tap's filters
	tapFile int          // the tap's own file, see keepTap; -1: not open
	copier
	account *account // nil until Count
	buf     []byte   // for one held packet

	forwarded uint64 // packets that were held and then sent on
	retried   uint64 // attempts to send them that the tap counts as dropped packets
}

// copier is the two BPF programs that copy the packets of one tap, and their memory.
type copier struct {
	memory   *bpf.Memory[shared]
	programs struct {
		Copy   *ebpf.Program `ebpf:"input_copy"`   // for the tap
		Number *ebpf.Program `ebpf:"input_number"` // for the tunnel
	}
}

// shared is what the programs and this process share: struct input in taps.c.
type shared struct {
	// Written by the programs.
	numbered atomic.Uint64 // packets that were copied; the last one's number
	skipped  atomic.Uint64 // packets that were not to be copied, or exceeded the budget; they have no number
	failed   atomic.Uint64 // packets that could not be copied
	large    atomic.Uint64 // large (GSO) ones of numbered and skipped
	held     atomic.Uint64 // packets that were redirected to the hold TAP, or will be in a moment
	// Written by this process.
	pauseUntil atomic.Uint64 // until then packets are held, see bpf.Deadline
	copying    atomic.Uint64 // 1: packets are copied; 0: skipped
	omitBulk   atomic.Bool   // see Mirror.OmitBulk
}

// load has packets copied to a tunnel device and on to the backup. During a pause they are redirected to the hold TAP.
func (c *copier) load(tunnel, holdTAP int, to netip.Addr, b *budget) (err error) {
	if c.memory, err = bpf.NewMemory[shared]("input"); err != nil {
		return err
	}
	told := bpf.Config{Mark: bpf.NewMark(), Hold: uint32(holdTAP), Target: uint32(tunnel), Backup: to.As16()}
	return bpf.Load(&c.programs, told, b.sharedWith(c.memory.Shared()))
}

func (c *copier) close() error {
	return errors.Join(c.memory.Close(), c.programs.Copy.Close(), c.programs.Number.Close()) // may be nil
}

// open prepares a tap. Without ports there is no tunnel. After an error, close removes what there is.
func (s *source) open(h *rtnl.Handle, tap string, ports []uint16, to netip.Addr, encrypted bool, b *budget) (err error) {
	if s.tap, err = hook.Lookup(h, tap); err != nil {
		return err
	}
	if s.several, err = s.tap.HasQueues(); err != nil {
		return err
	}
	tunnel := 0
	if ports != nil {
		if err := checkMTU(h, s.tap.Index, to, encrypted); err != nil {
			return err
		}
		if s.tunnel, err = openTunnel(h, tap, ports); err != nil {
			return err
		}
		tunnel = s.tunnel.Attrs().Index
	}
	hold, err := tapdev.Open(h, HoldDevice(tap), holdQueue)
	if err != nil {
		return err
	}
	s.hold = hold.File()
	if s.send, err = sendSocket(s.tap.Index, pastFilters); err != nil {
		return fmt.Errorf("%s: %w", tap, err)
	}
	if err := s.load(tunnel, hold.Index, to, b); err != nil || s.tunnel == nil {
		return err
	}
	return hook.On(h, s.tunnel).AttachInput(s.programs.Number)
}

// updateAccount reads what account needs, in the order that it needs. The first time, the account begins.
func (s *source) updateAccount(h *rtnl.Handle) error {
	l, err := h.LinkByIndex(s.tap.Index)
	if err != nil {
		return fmt.Errorf("counters of %s: %w", s.tap.Name, err)
	}
	var c counters
	if n := l.Attrs().Statistics; n != nil {
		c.read, c.dropped = n.TxPackets, n.TxDropped-s.retried
	}
	c.held = s.held()
	m := s.memory.Get()
	numbered := m.numbered.Load() // A skipped packet that precedes the last numbered one must be counted.
	c.skipped = m.skipped.Load()
	c.numbered = numbered + c.skipped
	c.large = m.large.Load()
	if s.account == nil {
		s.account = newAccount(c, s.several)
	} else {
		s.account.update(time.Now(), c)
	}
	return nil
}

// taken is the number of the last packet that the guest certainly has, as of the last update.
func (s *source) taken() uint64 {
	if s.account == nil {
		return 0
	}
	return s.account.takenCopy
}

// held is how many packets are held now.
func (s *source) held() uint64 {
	return uint64(max(0, int64(s.memory.Get().held.Load()-s.forwarded)))
}

// awaitTaken returns when the guest has taken what was in its tap's queue when the pause began. A
// packet on its way at that moment may enter the queue or be held; a later update of the account shows
// which.
func (s *source) awaitTaken(h *rtnl.Handle, end deadline) error {
	queued := uint64(math.MaxUint64)
	backoff := wait.Backoff{Min: pollFirst, Max: pollMost}
	for s.account != nil {
		if err := s.updateAccount(h); err != nil {
			return err
		}
		queued = min(queued, s.account.queued)
		if s.account.taken >= queued {
			return nil
		}
		if end.over() {
			return fmt.Errorf("%w: %s", ErrQueued, s.tap.Name)
		}
		wait.Precisely(s.account.nextLook(&backoff, time.Until(end.at)))
	}
	return nil
}

// nextLook returns the wait until the queue is examined again. left is the time until the deadline.
func (a *account) nextLook(backoff *wait.Backoff, left time.Duration) time.Duration {
	if a.stalled {
		return max(pollFirst, min(pollStalled, left))
	}
	return backoff.Next()
}

// forward sends held packets on to the guest, up to a number. More may be held than the tap's queue has
// room for: the guest has until the deadline to take them. What finds no room then is dropped, as it
// would have been without a pause. The tap counts it, and each attempt before.
func (s *source) forward(end deadline, packets uint64) {
	_ = drain(s.hold, func(fd, limit int) bool {
		return readPackets(fd, int(min(packets, uint64(limit))), s.buf, func(packet []byte) {
			s.forwarded++ // first: a packet in the queue must not count as held
			for {
				_, err := unix.Write(s.send, packet)
				if err != unix.ENOBUFS && err != unix.EAGAIN || end.over() {
					return
				}
				if err == unix.ENOBUFS {
					s.retried++
				}
				time.Sleep(pollFirst)
			}
		})
	})
}

// resume ends a pause. One more packet may still be on its way to the hold TAP. One that does not come there found no room in its queue.
func (s *source) resume(end deadline) {
	s.memory.Get().pauseUntil.Store(0)
	for range forwardRounds {
		s.forward(end, drainLimit)
		if s.held() == 0 {
			break
		}
		time.Sleep(pollFirst)
	}
	s.forwarded = s.memory.Get().held.Load()
}

// close sends on what is held. No filter of the source may be on the tap any more.
func (s *source) close(h *rtnl.Handle, end deadline) error {
	var errs []error
	if s.tunnel != nil {
		errs = append(errs, removeDevice(h, s.tunnel.Attrs().Name))
	}
	if s.memory != nil {
		s.resume(end)
	}
	errs = append(errs, s.copier.close())
	for _, fd := range []int{s.send, s.tapFile} {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
	s.hold.Close() // may be nil
	return errors.Join(errs...)
}

// HoldDevice names the device in which packets for a tap wait during a pause. A capture on the tap misses them.
func HoldDevice(tap string) string { return hook.DeviceName(mirrorPrefix, tap) }
