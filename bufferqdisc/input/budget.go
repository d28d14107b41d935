package input

import (
	"cmp"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cilium/ebpf"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
)

// Copies share their link with checkpoints and heartbeats, so the kernel limits their rate for each guest and for the
// whole host (within_budget in taps.c). A packet beyond either limit still reaches the guest, but is not copied.

// traffic is a kind of packets with its own limits. taps.c has the same constants.
type traffic int

const (
	direct  traffic = iota // copies of packets for one guest
	flooded                // copies of multicast, and of other frames that a bridge gives to several guests
	heard                  // multicast that a backup host records at the bridges of its standbys
	trafficKinds
)

// rates are the limits of one kind of traffic, in bytes per second.
type rates struct{ guest, host uint64 }

// floodRates are low, because a flooded frame is handled once for each guest.
var floodRates = rates{guest: 2e6, host: 4e6}

const (
	// defaultLinkSpeed is in Mbit/s. It is high, because a limit that is too low would cost copies for no reason.
	defaultLinkSpeed = 10_000
	// modestShare divides the host's rate. A guest's traffic has priority up to the result.
	modestShare = 128
)

// copyRates returns the limits for a link with a speed in Mbit/s. What a guest receives also crosses the link in its
// changed pages, so it cannot make use of more than half.
func copyRates(linkSpeed uint64) map[traffic]rates {
	link := cmp.Or(linkSpeed, defaultLinkSpeed) * 1e6 / 8
	return map[traffic]rates{direct: {guest: link / 2, host: link * 3 / 4}, flooded: floodRates}
}

// meter, guestMeters and hostMeters are struct meter, guest_budget and host_budget in taps.c.
type (
	meter struct{ price, paidUntil atomic.Uint64 }

	guestMeters struct {
		limit, modest [trafficKinds]meter
		refused       [trafficKinds]atomic.Uint64
	}

	hostMeters struct {
		limit [trafficKinds]meter
		_     [128][2]uint64 // the last frames, which only the programs use
	}
)

func (m *meter) setRate(bytesPerSecond uint64) {
	m.price.Store(1024 * uint64(time.Second) / bytesPerSecond)
}

// hostBudget is shared by all guests. Its memory exists while any budget is open.
var hostBudget struct {
	sync.Mutex
	memory *bpf.Memory[hostMeters]
	users  int
}

func openHostBudget() (_ *bpf.Memory[hostMeters], err error) {
	hostBudget.Lock()
	defer hostBudget.Unlock()
	if hostBudget.users == 0 {
		if hostBudget.memory, err = bpf.NewMemory[hostMeters]("host_budget"); err != nil {
			return nil, err
		}
	}
	hostBudget.users++
	return hostBudget.memory, nil
}

func closeHostBudget() error {
	hostBudget.Lock()
	defer hostBudget.Unlock()
	if hostBudget.users--; hostBudget.users > 0 {
		return nil
	}
	return hostBudget.memory.Close()
}

// budget is the account of one guest, for all of its interfaces. The nil budget belongs to programs that copy nothing.
type budget struct {
	guest *bpf.Memory[guestMeters]
	host  *bpf.Memory[hostMeters]
}

// newBudget opens a guest's account. The host's rates replace earlier ones.
func newBudget(limits map[traffic]rates) (*budget, error) {
	host, err := openHostBudget()
	if err != nil {
		return nil, err
	}
	guest, err := bpf.NewMemory[guestMeters]("guest_budget")
	if err != nil {
		return nil, errors.Join(err, closeHostBudget())
	}
	for kind, r := range limits {
		host.Get().limit[kind].setRate(r.host)
		guest.Get().limit[kind].setRate(r.guest)
		guest.Get().modest[kind].setRate(r.host / modestShare)
	}
	return &budget{guest, host}, nil
}

// sharedWith returns the memory for bpf.Load, together with other memory.
func (b *budget) sharedWith(other map[string]*ebpf.Map) map[string]*ebpf.Map {
	if b == nil {
		return other
	}
	all := b.guest.Shared()
	maps.Copy(all, b.host.Shared())
	maps.Copy(all, other)
	return all
}

// refused returns the number of packets that have exceeded the budget, or 0 after close.
func (b *budget) refused(kind traffic) uint64 {
	if b == nil || b.guest.Get() == nil {
		return 0
	}
	return b.guest.Get().refused[kind].Load()
}

// close may be called again.
func (b *budget) close() error {
	if b == nil || b.guest.Get() == nil {
		return nil
	}
	return errors.Join(b.guest.Close(), closeHostBudget())
}
