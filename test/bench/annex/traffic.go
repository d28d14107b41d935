package annex

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/cmd/hamgr-nat/nat"
	"github.com/hamgr/hamgr/test/bridge"
)

const (
	flowsPerTick = 2 // new flows per tick
	tick         = time.Millisecond
	meanLife     = 5 * time.Second
	interval     = time.Second // between two packets of a flow
)

// clientMAC is the address of the clients' router.
var clientMAC = net.HardwareAddr{0x52, 0x54, 0, 0, 0xcc, 1}

// traffic generates many flows. One goroutine sends their packets, and another receives the replies.
type traffic struct {
	card    *os.File
	packet  []byte // the template for all packets
	random  *rand.Rand
	begin   time.Time
	flows   []flow
	begun   int       // how many flows have started
	wheel   [][]int32 // flows by the tick of their next packet
	packets int
	took    [2][]time.Duration // round trips: direct, and by the detour
}

type flow struct {
	port       uint16 // the client's
	start, end time.Duration
	answered   atomic.Bool
}

// slot returns the slot by which package steer assigns a new flow.
func (f *flow) slot() int { return int(f.port>>1^serverPort>>1) & (steer.Slots - 1) }

const serverPort = 2000 // the port that bridge.IPFrame uses

// newTraffic starts with as many active flows as the steady state has.
func newTraffic(card *os.File, length time.Duration) *traffic {
	before, ticks := int(flowsPerTick*meanLife/tick), int(length/tick)
	const spareFlows = 100 // for compare
	t := &traffic{
		card:   card,
		packet: bridge.IPFrame(clientMAC, mac(0), false, unix.IPPROTO_UDP, make([]byte, payload), 0, false),
		random: rand.New(rand.NewPCG(1, 0)),
		wheel:  make([][]int32, ticks),
		flows:  make([]flow, before+ticks*flowsPerTick+spareFlows),
	}
	copy(t.packet[bridge.VnetHeader+atData-2:], []byte{0, 0}) // UDP needs no checksum.

	// These flows are partly over, and long ones are more likely to be active.
	for range before {
		start := time.Duration(t.random.Int64N(int64(interval)))
		remaining := time.Duration(t.random.Int64N(int64(max(t.life(), t.life()) + 1)))
		t.add(start, remaining)
	}
	t.begin = time.Now().Add(sampleInterval)
	return t
}

func (t *traffic) life() time.Duration { return time.Duration(t.random.Int64N(int64(2 * meanLife))) }

// add starts a flow. It chooses ports as Linux does for outgoing connections: even numbers from 32768.
func (t *traffic) add(at, lasts time.Duration) (number int32) {
	number = int32(t.begun)
	t.begun++
	f := &t.flows[number]
	f.port, f.start, f.end = uint16(32768+2*t.random.Uint32N(14000)), at, at+lasts
	t.next(number, at)
	return number
}

// next schedules the next packet of a flow, unless the traffic ends before that.
func (t *traffic) next(number int32, at time.Duration) {
	if n := int(at / tick); n < len(t.wheel) {
		t.wheel[n] = append(t.wheel[n], number)
	}
}

// run sends each packet at its scheduled time.
func (t *traffic) run() {
	for n := range t.wheel {
		now := time.Duration(n) * tick
		time.Sleep(time.Until(t.begin.Add(now)))
		for range flowsPerTick {
			t.add(now, t.life())
		}
		for _, number := range t.wheel[n] {
			f, flags := &t.flows[number], byte(0)
			switch {
			case !f.answered.Load():
				flags = first | wantsAnswer
				t.next(number, now+interval)
			case now >= f.end:
				flags = last
			default:
				t.next(number, min(now+interval, max(f.end, now+tick)))
			}
			t.send(0, number, flags)
			t.packets++
		}
	}
}

func (t *traffic) send(to byte, number int32, flags byte) {
	b := slices.Clone(t.packet)
	f := b[bridge.VnetHeader:]
	copy(f, mac(to))
	client := [4]byte{10, byte(number >> 16), byte(number >> 8), byte(number)}
	nat.Packet(f[ethernetHeader:]).SetEnd(nat.Source, nat.Endpoint{Addr: client, Port: t.flows[number].port})
	data := f[atData:]
	binary.BigEndian.PutUint32(data, uint32(number))
	data[atFlags] = flags
	binary.BigEndian.PutUint64(data[atSent:], uint64(time.Since(t.begin)))
	_, _ = t.card.Write(b)
}

// listen receives replies until the tap is closed.
func (t *traffic) listen() {
	for b := make([]byte, 4096); ; {
		n, err := t.card.Read(b)
		if err != nil {
			return
		}
		f := b[bridge.VnetHeader:n]
		if len(f) != atData+payload || !bytes.Equal(f[:6], clientMAC) {
			continue
		}
		data := f[atData:]
		t.flows[binary.BigEndian.Uint32(data)].answered.Store(true)
		if flags := data[atFlags]; flags&measured > 0 {
			way := int(flags & detoured / detoured)
			t.took[way] = append(t.took[way], time.Since(t.begin)-time.Duration(binary.BigEndian.Uint64(data[atSent:])))
		}
	}
}

// compare sends the packets of a single flow alternately through the other host and directly.
func (t *traffic) compare(trips int) {
	now := time.Since(t.begin)
	number := t.add(now, time.Minute)
	for t.flows[number].slot() < steer.Slots/2 {
		number = t.add(now, time.Minute)
	}
	for i := range trips {
		flags := byte(wantsAnswer | measured)
		if i < 2 {
			flags |= first
		}
		t.send(byte(i%2), number, flags)
		time.Sleep(200 * time.Microsecond)
	}
	time.Sleep(sampleInterval)
}

// ideal returns how many flows each instance would have if new flows were divided immediately, and old flows stayed.
func (t *traffic) ideal(at time.Duration) (flows [2]int) {
	for i := range t.begun {
		switch f := &t.flows[i]; {
		case f.start > at || at >= f.end:
		case f.start >= SplitAt && f.slot() >= steer.Slots/2:
			flows[1]++
		default:
			flows[0]++
		}
	}
	return flows
}
