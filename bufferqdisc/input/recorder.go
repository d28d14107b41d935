package input

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/bufferqdisc/internal/share"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// RecorderConfig names what to record.
type RecorderConfig struct {
	Name         string     // the guest, for messages
	Listen       netip.Addr // of this host, on the network that the tunnel takes
	From         netip.Addr // the primary
	NICs         int
	ESPPort      uint16 // UDP, see ESP; 0: copies come in the clear
	LimitPackets int    // copies recorded at most, of all NICs. Default 32768
	LimitBytes   int    // likewise. Default 32 MiB; less on a crowded host

	dial rtnl.Opener // by tests
	pool *share.Pool // nil: storedPackets
}

const (
	defaultPackets = 32768
	defaultBytes   = 32 << 20
	// standingLogs is the number of a NIC's logs that fill before a failover: copies and flooded.
	standingLogs = 2
)

// storedPackets is the memory of all recorders on this host.
var storedPackets = share.NewPool()

// Recorder is the backup's side for one guest. Its methods may be called from any goroutine.
//
//	recording --PrepareTaps, HoldTaps--> the standby's taps are held --Replay, ReplayLate--> live traffic flows
//	   any --Close--> closed
type Recorder struct {
	name string
	nics []*recording
	esp  ESP
	in   *encryption

	budget *budget      // of the multicast that is recorded at the bridge
	share  *share.Share // of the host's memory for stored packets

	working sync.Mutex // held by PrepareTaps, HoldTaps, Replay, ReplayLate and Close; guards kernel and closed
	kernel  *rtnl.Handle
	closed  bool

	mu       sync.Mutex // guards the rest
	replayed RecorderStats
}

// RecorderStats counts packets.
type RecorderStats struct {
	Kept        uint64 `json:"kept_packets"`        // now
	Dropped     uint64 `json:"dropped_packets"`     // the oldest, over a limit
	Missing     uint64 `json:"missing_packets"`     // copied by the primary and not arrived
	Replayed    uint64 `json:"replayed_packets"`    // copies that the restored guest was given
	Heard       uint64 `json:"heard_packets"`       // given to it after them, from the live window
	Undelivered uint64 `json:"undelivered_packets"` // that it did not take in time
	LeftOut     uint64 `json:"left_out_packets"`    // late copies of multicast, which it gets live
	Strange     uint64 `json:"strange_datagrams"`   // not of the tunnel
}

// NewRecorder opens the ports and records what comes. After an error nothing is left behind.
func NewRecorder(c RecorderConfig) (*Recorder, error) {
	c.LimitPackets = cmp.Or(max(c.LimitPackets, 0), defaultPackets)
	c.LimitBytes = cmp.Or(max(c.LimitBytes, 0), defaultBytes)
	c.Listen, c.From = c.Listen.Unmap(), c.From.Unmap()
	h, err := open(c.dial)
	if err != nil {
		return nil, err
	}
	r := &Recorder{name: c.Name, kernel: h, share: cmp.Or(c.pool, storedPackets).Join(standingLogs * c.LimitBytes)}
	if r.budget, err = newBudget(map[traffic]rates{heard: floodRates}); err != nil {
		return nil, errors.Join(fmt.Errorf("input handler of %s: %w", c.Name, err), r.Close())
	}
	for range c.NICs {
		n := &recording{budget: r.budget, buf: make([]byte, vnetSize+maxFrame+64), standbyTap: standbyTap{send: -1, filtered: -1}}
		for _, log := range []**packetLog{&n.copies, &n.flooded, &n.live} {
			*log = newLog(c.LimitPackets/c.NICs, r.share.Bytes()/standingLogs/c.NICs)
		}
		r.nics = append(r.nics, n)
		for range portsPerNIC {
			s, err := openSocket(c.Listen, c.From)
			if err != nil {
				return nil, errors.Join(fmt.Errorf("input handler of %s: %w", c.Name, err), r.Close())
			}
			n.sockets = append(n.sockets, s)
		}
	}
	if c.ESPPort != 0 {
		r.esp = ESP{c.ESPPort, newSecret()}
		if r.in, err = encrypt(h, netlink.XFRM_DIR_IN, c.From, c.Listen, r.esp, r.Ports()); err != nil {
			return nil, errors.Join(fmt.Errorf("input handler of %s: %w", c.Name, err), r.Close())
		}
	}
	for _, n := range r.nics {
		n.record()
	}
	return r, nil
}

// Ports are those of each NIC, for the primary's Mirror.
func (r *Recorder) Ports() [][]uint16 {
	var all [][]uint16
	for _, n := range r.nics {
		var ports []uint16
		for _, s := range n.sockets {
			ports = append(ports, portOf(s))
		}
		all = append(all, ports)
	}
	return all
}

// Secret is what the primary's Mirror needs to encrypt the copies; nil: they come in the clear.
func (r *Recorder) Secret() []byte { return r.esp.Secret }

// Forget drops the copies of each NIC up to a number. A committed checkpoint contains these packets,
// and what the guest answered has left its host. It also applies a change of the guest's share.
func (r *Recorder) Forget(taken []uint64) {
	for i := range min(len(r.nics), len(taken)) {
		r.nics[i].forget(taken[i])
		r.nics[i].setLimit(r.share.Bytes() / standingLogs / len(r.nics))
	}
}

// Tap is a standby's network device.
type Tap struct {
	Name string
	MAC  string // of the guest; empty: nothing is recorded at the bridge
}

// PrepareTaps makes ready what HoldTaps needs, for the taps of the standby, one for each NIC. They are cut (Cut) or
// down. After an error, HoldTaps and Replay do what they can.
func (r *Recorder) PrepareTaps(taps []Tap) error {
	r.working.Lock()
	defer r.working.Unlock()
	if len(taps) != len(r.nics) {
		return fmt.Errorf("input handler of %s: the standby has %d NICs, the guest %d", r.name, len(taps), len(r.nics))
	}
	var errs []error
	for i, t := range taps {
		if err := r.nics[i].prepareTap(r.kernel, t); err != nil {
			errs = append(errs, fmt.Errorf("input handler of %s: %w", r.name, err))
		}
	}
	return errors.Join(errs...)
}

// HoldTaps is for a guest that is about to run: what is sent to it is held from now on, until Replay. Before, it was
// dropped. After an error nothing is held at that tap, and live traffic flows.
func (r *Recorder) HoldTaps() error {
	r.working.Lock()
	defer r.working.Unlock()
	return hook.Each(r.nics, (*recording).holdLive)
}

// Replay gives the guest first the copies, then the packets of the live window, then live traffic,
// and returns when live traffic flows. The taps come up meanwhile. Replay begins when running is
// closed: QEMU may throw away what it gets before (see Mirror.Pause). It waits for the taps, for
// running, and for a slow guest until ctx ends; then it drops the rest.
func (r *Recorder) Replay(ctx context.Context, running <-chan struct{}) error {
	return r.each(func(n *recording) (RecorderStats, error) { return n.replay(ctx, running) })
}

// ReplayLate gives the guest, after Replay, the copies that still come, until ctx ends. Where only
// the guest's process has ended, the network sends to its old host until it learns of the new one.
// An error says that a slow guest did not get all of them.
func (r *Recorder) ReplayLate(ctx context.Context) error {
	return r.each(func(n *recording) (RecorderStats, error) { return n.replayLate(ctx) })
}

// each does something for all NICs at the same time.
func (r *Recorder) each(do func(*recording) (RecorderStats, error)) error {
	r.working.Lock()
	defer r.working.Unlock()
	var all sync.WaitGroup
	errs := make([]error, len(r.nics))
	for i, n := range r.nics {
		all.Go(func() {
			s, err := do(n)
			errs[i] = err
			r.mu.Lock()
			defer r.mu.Unlock()
			r.replayed.Replayed += s.Replayed
			r.replayed.Heard += s.Heard
			r.replayed.Undelivered += s.Undelivered
			r.replayed.LeftOut += s.LeftOut
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// Ended lists the connections through the guest, or to it, that have ended in the last seconds. It may be called at any time, and on nil.
func (r *Recorder) Ended() (list [][2]netip.AddrPort) {
	if r == nil {
		return nil
	}
	for _, n := range r.nics {
		n.mu.Lock()
		list = append(list, n.ended.all()...)
		n.mu.Unlock()
	}
	return list
}

// Stats may be called at any time.
func (r *Recorder) Stats() RecorderStats {
	r.mu.Lock()
	s := r.replayed
	r.mu.Unlock()
	for _, n := range r.nics {
		n.mu.Lock()
		s.Kept += uint64(len(n.copies.queue))
		s.Dropped += n.copies.dropped + n.flooded.dropped + n.live.dropped
		s.Missing += n.copies.missing
		s.Strange += n.invalid
		n.mu.Unlock()
	}
	return s
}

// Close drops what is recorded, and live traffic flows. It may be called again, and waits for a
// Replay that is under way.
func (r *Recorder) Close() error {
	r.working.Lock()
	defer r.working.Unlock()
	if r.closed {
		return nil
	}
	r.closed = true
	r.share.Leave()
	errs := []error{r.in.close(r.kernel)} // before another recorder can have the ports
	for _, n := range r.nics {
		errs = append(errs, n.close())
	}
	r.kernel.Close()
	return errors.Join(append(errs, r.budget.close())...)
}
