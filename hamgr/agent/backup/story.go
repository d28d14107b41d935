package backup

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

// storiesKept bounds the file of stories.
const storiesKept = 200

// stories are the last failovers that have brought guests here, in a file, the oldest first: they are asked for the day after, when the
// managers may have forgotten the events, and this host may have been rebooted.
type stories struct {
	path string
	mu   sync.Mutex
}

func (s *stories) read() (list []apiv1.Failover, err error) {
	list, _, err = durable.Record[[]apiv1.Failover](s.path).Load()
	return list, err
}

// add keeps a story, instead of what is known of the same failover. It replaces a file that is damaged, but not one that cannot be read.
func (s *stories) add(f apiv1.Failover) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	list, err := s.read()
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return err
	}
	list = append(slices.DeleteFunc(list, func(o apiv1.Failover) bool { return o.Domain == f.Domain && o.Generation == f.Generation }), f)
	return durable.Record[[]apiv1.Failover](s.path).Store(list[max(0, len(list)-storiesKept):])
}

// Failovers are those of a guest that have brought it here.
func (b *Backups) Failovers(domain string) ([]apiv1.Failover, error) {
	list, err := b.stories.read()
	return slices.DeleteFunc(list, func(f apiv1.Failover) bool { return f.Domain != domain }), err
}

// tell keeps the story of a guest that runs here now. What came before this host had its order is in the managers' events.
func (s *standby) tell(o core.Protection, received time.Time, c core.Command) apiv1.Failover {
	f := apiv1.Failover{Domain: o.Domain, Generation: o.Generation, To: s.set.node.Name}
	for _, known := range apiv1.Failovers(s.set.node.Cluster.State().Events, o.Domain) {
		if known.Generation == o.Generation {
			f = known
		}
	}
	f.Result = c.Cause
	f.Add(apiv1.Received, received)
	f.Add(apiv1.Loaded, s.loaded)
	f.Add(apiv1.Running, c.Time)
	f.Add(apiv1.Delivered, s.delivered)
	s.keep(f)
	return f
}

func (s *standby) keep(f apiv1.Failover) {
	if err := s.set.stories.add(f); err != nil {
		s.log.Warn("failed to save the failover record for hamgr trace", "err", err)
	}
}

// tellReply adds to a story when the guest has replied to somebody.
func (s *standby) tellReply(f apiv1.Failover, r replies) {
	ctx, stop := context.WithTimeout(s.ctx, replyLimit)
	defer stop()
	if at := r.first(ctx); !at.IsZero() {
		f.Add(apiv1.Replied, at)
		s.keep(f)
	}
}

func (s *standby) watchReplies() replies {
	r, err := watchReplies(s.cards)
	if err != nil {
		s.log.Warn("failed to record the guest's first reply for hamgr trace", "err", err)
	}
	return r
}

// replyLimit is for how long a guest that runs here is watched for its first reply. One that is booted takes its time.
const replyLimit = 5 * time.Minute

// replies are what a guest sends, at each of its network cards.
type replies []*packet.Conn

// watchReplies sees what the guest sends from now on. Without cards, or where that is not possible, it sees nothing.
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

// first is when the first reply was sent, or zero if ctx ended before. Nothing is watched after it.
func (r replies) first(ctx context.Context) (at time.Time) {
	ctx, found := context.WithCancel(ctx)
	defer found()
	var one sync.Once
	var all sync.WaitGroup
	for _, f := range r {
		stop := context.AfterFunc(ctx, func() { f.Close() })
		all.Go(func() {
			defer stop()
			defer f.Close()
			if _, _, err := f.ReadFrom(make([]byte, 1)); err == nil { // else it is over, or the guest has left
				one.Do(func() { at = time.Now() })
				found()
			}
		})
	}
	all.Wait()
	return at
}

// fromGuest leaves out what is sent to the guest.
var fromGuest = []bpf.Instruction{
	bpf.LoadExtension{Num: bpf.ExtType},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.PACKET_OUTGOING, SkipTrue: 1},
	bpf.RetConstant{Val: 0},
}

// isReply lets through what is part of a TCP connection that both sides know: it acknowledges something. Others hear of a guest that has
// just come, too, or are asked by it, and have not waited for that.
var isReply = []bpf.Instruction{
	bpf.LoadAbsolute{Off: 12, Size: 2},
	bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_IPV6, SkipTrue: 5},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.ETH_P_IP, SkipTrue: 9},
	bpf.LoadAbsolute{Off: 14 + 9, Size: 1}, // the protocol in it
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
