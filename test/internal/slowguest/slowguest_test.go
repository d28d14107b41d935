package slowguest

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"github.com/hamgr/hamgr/test/commit"
)

var guestMAC, otherMAC = net.HardwareAddr{0x52, 0x54, 0, 0, 0, 1}, net.HardwareAddr{0x52, 0x54, 0, 0, 0, 2}

func at(ms int) time.Time { return time.Unix(1000, 0).Add(time.Duration(ms) * time.Millisecond) }

func serialize(t *testing.T, source net.HardwareAddr, kind layers.EthernetType, rest ...gopacket.SerializableLayer) []byte {
	t.Helper()
	all := append([]gopacket.SerializableLayer{&layers.Ethernet{SrcMAC: source, DstMAC: otherMAC, EthernetType: kind}}, rest...)
	buffer := gopacket.NewSerializeBuffer()
	if err := gopacket.SerializeLayers(buffer, gopacket.SerializeOptions{FixLengths: true}, all...); err != nil {
		t.Fatal(err)
	}
	return buffer.Bytes()
}

func arp(t *testing.T, source net.HardwareAddr, operation uint16) []byte {
	t.Helper()
	ip := []byte{10, 0, 0, 1}
	return serialize(t, source, layers.EthernetTypeARP, &layers.ARP{
		Operation: operation, SourceHwAddress: source, DstHwAddress: otherMAC, SourceProtAddress: ip, DstProtAddress: ip,
	})
}

func overIP(t *testing.T, protocol layers.IPProtocol, header gopacket.SerializableLayer, payload string) []byte {
	t.Helper()
	ip := &layers.IPv4{Version: 4, Protocol: protocol, SrcIP: net.IP{10, 0, 0, 1}, DstIP: net.IP{10, 0, 0, 2}}
	return serialize(t, guestMAC, layers.EthernetTypeIPv4, ip, header, gopacket.Payload(payload))
}

func tcp(t *testing.T, port layers.TCPPort, payload string) []byte {
	t.Helper()
	return overIP(t, layers.IPProtocolTCP, &layers.TCP{SrcPort: port, DstPort: 40000, ACK: true}, payload)
}

func udp(t *testing.T, port layers.UDPPort, payload string) []byte {
	t.Helper()
	return overIP(t, layers.IPProtocolUDP, &layers.UDP{SrcPort: port, DstPort: 40000}, payload)
}

// never replaces a time at which a frame was not seen.
const never = -1 << 30

// sent returns a frame as it was seen at the guest's tap, and then on the network.
func sent(host string, data []byte, onTap, onNetwork int) (frames []commit.Frame) {
	if onTap != never {
		frames = append(frames, commit.Frame{Time: at(onTap), Host: host, Device: "vnet0", Data: data})
	}
	if onNetwork != never {
		frames = append(frames, commit.Frame{Time: at(onNetwork), Host: host, Data: data})
	}
	return frames
}

// vCPU returns the samples of a thread on h2 that always spends these percentages waiting and in user mode.
func vCPU(waiting, user int) (samples []Sample) {
	for ms := 0; ms <= 30_000; ms += 100 {
		percent := time.Duration(ms) * time.Millisecond / 100
		samples = append(samples, Sample{
			Time: at(ms), Host: "h2", Thread: "1", Waited: percent * time.Duration(waiting), User: percent * time.Duration(user),
		})
	}
	return samples
}

// In each case, the guest responds on h1 before a silence, and ends it on h2.
func TestOnlyTheGuestsOwnTimeIsExcused(t *testing.T) {
	type frames = [][]commit.Frame
	reply, ack := arp(t, guestMAC, layers.ARPReply), tcp(t, ledgerPort, "")
	old, response := tcp(t, ledgerPort, "1"), udp(t, ledgerPort, "2")
	earlyReply, lateResponse := sent("h2", reply, 500, 500), sent("h2", response, 1500, 1500)
	starved := vCPU(70, 20)

	for name, c := range map[string]struct {
		frames frames
		vCPU   []Sample
		want   int // in ms
	}{
		"a starved guest":            {frames{earlyReply, lateResponse}, starved, 900},
		"a starved guest with TCP":   {frames{sent("h2", ack, 500, 500), sent("h2", tcp(t, ledgerPort, "2"), 1500, 1500)}, starved, 900},
		"it repeats an old response": {frames{earlyReply, sent("h2", old, 600, 600), lateResponse}, starved, 900},
		"the old host has lost a response": {
			frames{sent("h1", response, -5, never), sent("h1", response, 10, never), earlyReply, lateResponse}, starved, 900,
		},
		"it uses other ports": {
			frames{earlyReply, sent("h2", udp(t, 40001, "x"), 600, 600), sent("h2", tcp(t, 7080, "y"), 700, 700), lateResponse},
			starved, 900,
		},
		"it has not changed hosts":    {frames{sent("h2", old, -1, -1), earlyReply, lateResponse}, starved, 700},
		"it spins for too long":       {frames{earlyReply, sent("h2", response, 20_000, 20_000)}, starved, 1500},
		"an earlier wait is reported": {frames{earlyReply, lateResponse}, vCPU(150, 0), 1000},

		"hamgr resumes the guest late": {frames{sent("h2", reply, 1400, 1400), lateResponse}, starved, 90},
		"hamgr holds all output":       {frames{sent("h2", reply, 500, 1400), sent("h2", response, 600, 1500)}, starved, 0},
		"hamgr holds the response":     {frames{earlyReply, sent("h2", response, 600, 1500)}, starved, 90},
		"hamgr drops the response":     {frames{earlyReply, sent("h2", udp(t, ledgerPort, "3"), 600, never), lateResponse}, starved, 90},
		"hamgr drops the reply":        {frames{sent("h2", reply, 500, never), lateResponse}, starved, 0},
		"hamgr holds the input":        {frames{sent("h2", arp(t, guestMAC, layers.ARPRequest), 500, 500), lateResponse}, starved, 0},
		"hamgr keeps the guest paused": {frames{earlyReply, lateResponse}, vCPU(0, 0), 0},
		"the host replies for it":      {frames{sent("h2", reply, never, 500), lateResponse}, starved, 0},

		// The evidence does not distinguish these from a slow guest, so only the upper limit makes them count.
		"hamgr drops a busy guest's input": {frames{earlyReply, sent("h2", response, 4500, 4500)}, vCPU(0, 100), 1500},
		"hamgr takes the guest's core":     {frames{earlyReply, sent("h2", response, 4500, 4500)}, vCPU(100, 0), 1500},

		"the reply follows the response": {frames{sent("h2", response, 400, 1500), earlyReply}, starved, 0},
		"only the old host has a reply":  {frames{sent("h1", reply, 10, 10), lateResponse}, starved, 0},
		"another machine replies":        {frames{sent("h2", arp(t, otherMAC, layers.ARPReply), 500, 500), lateResponse}, starved, 0},
		"the response comes afterwards":  {frames{earlyReply, sent("h2", response, 1500, 31_000)}, starved, 0},
		"there are no samples":           {frames{earlyReply, lateResponse}, nil, 0},
	} {
		e := Evidence{MACs: []string{guestMAC.String()}, Samples: c.vCPU}
		e.Frames = slices.Concat(append(c.frames, sent("h1", old, -20, -10))...)
		slices.SortStableFunc(e.Frames, func(a, b commit.Frame) int { return a.Time.Compare(b.Time) })
		if got := e.Delay(at(0), at(30_000)); got.Excused() != time.Duration(c.want)*time.Millisecond {
			t.Errorf("%s: %v are excused, want %d ms; %s", name, got.Excused(), c.want, got.Describe(at(0)))
		}
	}
}

func TestEmulationCountsIfThePreviousHostIsUnknown(t *testing.T) {
	frames := slices.Concat(sent("h2", arp(t, guestMAC, layers.ARPReply), 500, 500), sent("h2", udp(t, ledgerPort, "2"), 1500, 1500))
	got := Evidence{MACs: []string{guestMAC.String()}, Frames: frames, Samples: vCPU(70, 20)}.Delay(at(0), at(2000))
	if want := (Delay{From: at(500), Until: at(1500), Waited: 700 * time.Millisecond}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestDescribe(t *testing.T) {
	for want, d := range map[string]Delay{
		"not seen": {},
		"after 100 ms and its program after 900 ms; in between, its vCPU waited 500 ms for a core and emulated for 200 ms": {
			From: at(100), Until: at(900), Waited: 500 * time.Millisecond, Emulated: 200 * time.Millisecond,
		},
	} {
		if got := d.Describe(at(0)); !strings.Contains(got, want) {
			t.Errorf("got %q, want it to contain %q", got, want)
		}
	}
}
