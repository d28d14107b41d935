package input

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/test/bridge"
)

const (
	// burst and packetCost are BURST and PACKET_COST in taps.c.
	burst, packetCost = 250 * time.Millisecond, 128

	stormFrames, stormSize = 10000, 1400
)

// allowed returns the number of a storm's frames that a rate permits since a time, with a burst.
func allowed(rate uint64, since time.Time, burst time.Duration) uint64 {
	return uint64((time.Since(since)+burst).Seconds()*float64(rate))/(stormSize+packetCost) + 2
}

// mirrorEach makes each tap of the primary a guest of its own.
func (l *lab) mirrorEach(linkSpeed uint64) (all []*Mirror) {
	k := l.keep(RecorderConfig{})
	for i := range l.primary.guests {
		c := l.mirrorConfig(k)
		c.Taps, c.Ports, c.ESP, c.LinkSpeed = c.Taps[i:i+1], c.Ports[i:i+1], ESP{}, linkSpeed
		m, err := NewMirror(c)
		must(l.t, err)
		l.t.Cleanup(func() { must(l.t, m.Close()) })
		must(l.t, m.Start())
		all = append(all, m)
	}
	return all
}

func (h *host) storm(to net.HardwareAddr) {
	for i := range uint32(stormFrames) {
		h.write(frame(to, etherTest, i, stormSize))
	}
}

// A neighbour's floods must not be multiplied on the network that carries checkpoints and heartbeats.
func TestBroadcastStormIsNotMultiplied(t *testing.T) {
	for name, c := range map[string]struct {
		to     net.HardwareAddr
		direct uint64 // The first tap cannot know that a unicast frame is being flooded.
	}{
		"broadcast":       {broadcast, 0},
		"multicast":       {group, 0},
		"unknown unicast": {net.HardwareAddr{2, 0, 0, 0, 0, 0x77}, stormFrames},
	} {
		t.Run(name, func(t *testing.T) {
			const taps = 8
			l := newLab(t, taps, false)
			neighbour, mirrors, began := l.primary.Tap("noisy", "br0"), l.mirrorEach(0), time.Now()
			for i := range uint32(stormFrames) {
				_, err := unix.Write(neighbour, bridge.Frame([]byte{2, 0, 0, 0, 0, 9}, c.to, etherTest, i, stormSize))
				must(t, err)
			}

			var copied, refused uint64
			for _, m := range mirrors {
				copied, refused = copied+m.Stats().Copied, refused+m.Stats().FloodOverBudget
			}
			most := c.direct + allowed(floodRates.host, began, 2*burst)
			if copied == 0 || copied > most || copied+refused != taps*stormFrames {
				t.Errorf("got %d copies and %d refusals, want 1 to %d copies, and %d in all",
					copied, refused, most, taps*stormFrames)
			}
		})
	}
}

func TestGuestOverItsBudgetLosesOnlyItsOwnCopies(t *testing.T) {
	const linkSpeed = 16
	l := newLab(t, 2, false)
	mirrors, began := l.mirrorEach(linkSpeed), time.Now()
	l.primary.storm(l.primary.guests[0].mac)
	l.primary.send(l.primary.guests[1], 1, 2, 3)

	busy, most := mirrors[0].Stats(), allowed(linkSpeed*1e6/8/2, began, burst)
	if busy.Copied == 0 || busy.Copied > most || busy.Copied+busy.OverBudget != stormFrames {
		t.Errorf("got %+v for the busy guest, want 1 to %d copies, and the rest over budget", busy, most)
	}
	if got := mirrors[1].Stats(); got != (MirrorStats{Copied: 3}) {
		t.Errorf("got %+v for its neighbour, want 3 copies", got)
	}
	must(t, mirrors[0].Close())
	if got := mirrors[0].Stats(); got != busy {
		t.Errorf("got %+v after Close, want %+v", got, busy)
	}
}

func TestModestGuestHasPriorityInTheHostsBudget(t *testing.T) {
	l := newLab(t, 1, false)
	m, g := l.mirrorEach(0)[0], l.primary.guests[0]
	host, modest := &m.budget.host.Get().limit[direct], &m.budget.guest.Get().modest[direct]

	// copies sends a packet while the meters are ahead of their rates. It repeats an attempt that took too long to tell.
	copies := func(hostAhead, modestAhead time.Duration) (copied bool) {
		await(t, "each attempt takes too long", func(n uint32) bool {
			now, before := time.Now(), m.Stats().Copied
			host.paidUntil.Store(bpf.Deadline(now.Add(hostAhead)))
			modest.paidUntil.Store(bpf.Deadline(now.Add(modestAhead)))
			l.primary.send(g, n)
			if !g.sees(n) {
				t.Fatal("the guest did not get its packet")
			}
			copied = m.Stats().Copied > before
			return time.Since(now) < burst/2
		})
		return copied
	}
	for _, c := range []struct {
		host, modest time.Duration
		want         bool
	}{
		{0, time.Hour, true}, {2 * burst, 0, true}, {2 * burst, time.Hour, false}, {time.Hour, 0, false},
	} {
		if got := copies(c.host, c.modest); got != c.want {
			t.Errorf("%+v: got a copy: %t", c, got)
		}
	}
	if got, want := modest.price.Load()/host.price.Load(), uint64(modestShare); got != want {
		t.Errorf("got 1/%d of the host's rate as modest, want 1/%d", got, want)
	}
}

func TestBusyGuestKeepsAllCopies(t *testing.T) {
	l := newLab(t, 1, false)
	m := l.mirrorEach(0)[0]
	for range stormFrames { // Equal frames for one tap are not a flood.
		l.primary.write(frame(l.primary.guests[0].mac, etherTest, 1, stormSize))
	}
	if got := m.Stats(); got.Copied+got.Failed != stormFrames {
		t.Errorf("got %+v, want %d copies", got, stormFrames)
	}
}

func TestBackupHostRecordsFloodsWithinItsBudget(t *testing.T) {
	l := newLab(t, 1, false)
	k := l.keep(RecorderConfig{})
	l.standby(k)
	began := time.Now()
	l.backup.storm(broadcast)
	refused := k.budget.refused(heard)
	if got, most := stormFrames-refused, allowed(floodRates.guest, began, burst); got == 0 || got > most {
		t.Errorf("got %d recorded broadcasts, want 1 to %d", got, most)
	}

	l.backup.storm(l.backup.guests[0].mac)
	if got := k.budget.refused(heard) - refused; got > 0 {
		t.Errorf("got %d refusals of the guest's own packets, want none", got)
	}
	must(t, k.Close())
	if k.budget.guest.Get() != nil {
		t.Error("the budget is still open after Close")
	}
}

func TestHostBudgetLastsAsLongAsItsGuests(t *testing.T) {
	l := newLab(t, 1, false)
	k := l.keep(RecorderConfig{})
	m := l.mirror(k)
	host := m.budget.host
	must(t, m.Close())
	must(t, m.Close())
	if k.budget.host != host || host.Get() == nil {
		t.Error("the remaining guest does not have the host's budget")
	}
	must(t, k.Close())
	if host.Get() != nil {
		t.Error("the host's budget is still open without guests")
	}
}

func TestMirrorThatCopiesNothingLeavesTheHostsRateAlone(t *testing.T) {
	l := newLab(t, 1, false)
	k := l.keep(RecorderConfig{})
	host := &k.budget.host.Get().limit[direct]
	host.setRate(1e6)
	before := host.price.Load()

	m, err := NewMirror(MirrorConfig{Name: "guest", Taps: l.primary.taps()})
	must(t, err)
	if got := m.Stats(); got != (MirrorStats{}) {
		t.Errorf("got %+v, want no counts", got)
	}
	must(t, m.Close())
	if got := host.price.Load(); got != before {
		t.Errorf("got the price %d, want %d", got, before)
	}
}
