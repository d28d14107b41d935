package replica

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// failoversKept is the number of records in the failover history.
const failoversKept = 200

// failoverHistory is a file with the latest failovers to this host, oldest first. Operators may ask for them days
// later, when the managers have dropped the events and this host has rebooted.
type failoverHistory struct {
	durable.Record[[]apiv1.Failover]
	mu sync.Mutex
}

// add stores a record, and replaces an earlier one of the same failover. It overwrites a damaged file, but fails if the
// file cannot be read.
func (s *failoverHistory) add(f apiv1.Failover) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	list, _, err := s.Load()
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return err
	}
	same := func(o apiv1.Failover) bool { return o.Domain == f.Domain && o.Generation == f.Generation }
	list = append(slices.DeleteFunc(list, same), f)
	return s.Store(list[max(0, len(list)-failoversKept):])
}

// Failovers returns the recorded failovers of a guest to this host.
func (h *Host) Failovers(domain string) ([]apiv1.Failover, error) {
	list, _, err := h.history.Load()
	return slices.DeleteFunc(list, func(f apiv1.Failover) bool { return f.Domain != domain }), err
}

// record stores the failover of a guest that now runs here, and adds its first reply to a client when that is sent. The
// steps before this host received the command come from the managers' events.
func (x *restore) record(received time.Time, c core.Command) {
	f := apiv1.Failover{Domain: c.Domain, Generation: c.Generation, To: x.node.Name}
	for _, known := range apiv1.Failovers(x.node.Cluster.State().Events, c.Domain) {
		if known.Generation == c.Generation {
			f = known
		}
	}
	f.Result = c.Cause
	f.Add(apiv1.Received, received)
	f.Add(apiv1.Loaded, x.loaded)
	f.Add(apiv1.Running, c.Time)
	f.Add(apiv1.Delivered, x.delivered)
	err := x.host.history.add(f)
	ctx, stop := context.WithTimeout(x.host.ctx, replyLimit)
	defer stop()
	if at := x.replies.first(ctx); !at.IsZero() {
		f.Add(apiv1.Replied, at)
		err = x.host.history.add(f)
	}
	if err != nil {
		x.log.Warn("failed to save the failover record for hamgr trace", "err", err)
	}
}

// watchReplies starts to listen for the guest's first reply, unless that was done before the guest resumed.
func (x *restore) watchReplies() {
	if len(x.replies) > 0 {
		return
	}
	var err error
	if x.replies, err = watchReplies(x.nics); err != nil {
		x.log.Warn("failed to record the guest's first reply for hamgr trace", "err", err)
	}
}

// replyLimit limits the wait for the first reply. It is long because the guest may have to boot.
const replyLimit = 5 * time.Minute

// replies has a packet socket on each tap of a guest, which receives the guest's replies to clients.
type replies []*packet.Conn

// watchReplies opens the sockets. If that fails for some taps, it returns the others together with the error.
func watchReplies(nics []virt.NIC) (r replies, err error) {
	program, err := bpf.Assemble(slices.Concat(fromGuest, isReply))
	if err != nil {
		return nil, err
	}
	for _, n := range nics {
		var c *packet.Conn
		link, e := rtnl.Interface(n.Tap)
		if e == nil {
			c, e = packet.Listen(link, packet.Raw, unix.ETH_P_ALL, &packet.Config{Filter: program})
		}
		if e == nil {
			r = append(r, c)
		}
		err = errors.Join(err, e)
	}
	return r, err
}

func (r replies) close() {
	for _, f := range r {
		f.Close()
	}
}

// first waits for the first reply and returns its time, or zero if ctx ends before. It closes all sockets.
func (r replies) first(ctx context.Context) (at time.Time) {
	ctx, found := context.WithCancel(ctx)
	defer found()
	defer r.close()
	defer context.AfterFunc(ctx, r.close)()
	var once sync.Once
	var all sync.WaitGroup
	for _, f := range r {
		all.Go(func() {
			if _, _, err := f.ReadFrom(make([]byte, 1)); err == nil { // otherwise the socket or the tap is gone
				once.Do(func() { at = time.Now() })
				found()
			}
		})
	}
	all.Wait()
	return at
}

// fromGuest is a BPF filter that drops the packets that are sent to the guest.
var fromGuest = []bpf.Instruction{
	bpf.LoadExtension{Num: bpf.ExtType},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.PACKET_OUTGOING, SkipTrue: 1},
	bpf.RetConstant{Val: 0},
}

// isReply is a BPF filter that accepts TCP segments with the ACK flag. A restored guest also sends announcements and
// requests, but no client is waiting for those.
var isReply = []bpf.Instruction{
	bpf.LoadAbsolute{Off: 12, Size: 2},
	bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_IPV6, SkipTrue: 5},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.ETH_P_IP, SkipTrue: 9},
	bpf.LoadAbsolute{Off: 14 + 9, Size: 1}, // the IP protocol
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_TCP, SkipTrue: 7},
	bpf.LoadMemShift{Off: 14}, // the length of IPv4's header
	bpf.Jump{Skip: 3},
	bpf.LoadAbsolute{Off: 14 + 6, Size: 1},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_TCP, SkipTrue: 3},
	bpf.LoadConstant{Dst: bpf.RegX, Val: 40},
	bpf.LoadIndirect{Off: 14 + 13, Size: 1}, // TCP's flags
	bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: 0x10, SkipTrue: 1},
	bpf.RetConstant{Val: 0},
	bpf.RetConstant{Val: 1},
}
