package input

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
)

// What these tests share with others.
var (
	must   = check.Must
	byName = bridge.ByName
	clsact = bridge.Clsact
)

// lab is two hosts in network namespaces that end with the test: each has a bridge with a
// guest's taps and a veth to a client, and both share a management network. The test is
// QEMU (it holds the taps' files) and the clients.
//
//	client o1 ~~ o0 --+-- br0 --+-- g0 --file--> QEMU        m ~~~~~ m
//	                            +-- g1 ...                primary  backup
type lab struct {
	t               *testing.T
	primary, backup *host
	espPort         uint16 // 0: this kernel does not encrypt
}

type host struct {
	bridge.Host
	t      *testing.T
	addr   netip.Addr // on the management network
	guests []*guest
	client int // packet socket on o1, with vnet headers
}

type guest struct {
	name string
	fd   int
	mac  net.HardwareAddr
}

var (
	clientMAC = net.HardwareAddr{2, 0, 0, 0, 0, 0xc}
	group     = net.HardwareAddr{1, 0, 0x5e, 0, 0, 1}
	broadcast = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
)

const (
	vnetHeader = bridge.VnetHeader
	etherTest  = 0x88b6 // local experimental (IEEE 802)
	patience   = time.Minute
)

// newLab makes the hosts with a number of taps each; the test stays in the primary's
// namespace.
func newLab(t *testing.T, taps int, v6 bool) *lab {
	t.Helper()
	l := &lab{t: t}
	l.backup = newHost(t, taps)
	l.primary = newHost(t, taps)
	must(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("m"), PeerName: "m", PeerNamespace: netlink.NsFd(l.backup.Space)}))
	addrs := [2]string{"10.0.0.1/24", "10.0.0.2/24"}
	if v6 {
		addrs = [2]string{"fd00::1/64", "fd00::2/64"}
	}
	for i, h := range []*host{l.primary, l.backup} {
		h.Enter()
		a, err := netlink.ParseAddr(addrs[i])
		must(t, err)
		a.Flags = unix.IFA_F_NODAD
		if v6 {
			os.WriteFile("/proc/sys/net/ipv6/conf/m/disable_ipv6", []byte("0"), 0)
		}
		// The first question for the other's address gets lost while the link comes up.
		os.WriteFile("/proc/sys/net/ipv4/neigh/m/retrans_time_ms", []byte("20"), 0)
		os.WriteFile("/proc/sys/net/ipv6/neigh/m/retrans_time_ms", []byte("20"), 0)
		must(t, netlink.AddrAdd(byName(t, "m"), a))
		if v6 {
			must(t, netlink.LinkSetMTU(byName(t, "m"), 1620)) // no fragments there
		}
		up(t, "m")
		h.addr, _ = netip.AddrFromSlice(a.IP)
		h.addr = h.addr.Unmap()
	}
	for _, h := range []*host{l.backup, l.primary} {
		h.Enter()
		h.awaitForwarding()
	}
	if ProbeESP() == nil {
		l.takeESP()
	}
	l.awaitTunnel()
	for _, g := range l.primary.guests {
		g.speak(t)
	}
	return l
}

func newHost(t *testing.T, taps int) *host {
	h := &host{Host: bridge.NewHost(t), t: t}
	os.WriteFile("/proc/sys/net/ipv6/conf/default/disable_ipv6", []byte("1"), 0)
	must(t, bridge.Make("br0"))
	must(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named("o0"), PeerName: "o1", PeerHardwareAddr: clientMAC}))
	up(t, "o1")
	must(t, bridge.PlugIn("br0", "o0"))
	for i := range taps {
		g := &guest{name: fmt.Sprintf("g%d", i), mac: net.HardwareAddr{0x52, 0x54, 0, 0, 0, byte(i)}}
		g.fd = h.Tap(g.name, "br0")
		h.guests = append(h.guests, g)
	}
	up(t, "br0")
	h.client = bridge.Socket(t, "o1", false)
	return h
}

// awaitForwarding broadcasts until the bridge has been seen to forward to each tap, and
// leaves nothing under way.
func (h *host) awaitForwarding() {
	await(h.t, "the lab's bridge does not forward", func(n uint32) bool {
		h.write(frame(broadcast, etherTest, n, 60))
		for _, g := range h.guests {
			if !g.sees(n) {
				return false
			}
		}
		return true
	})
}

// takeESP opens the port of the backup to which encrypted copies go.
func (l *lab) takeESP() {
	l.t.Helper()
	l.backup.Enter()
	defer l.primary.Enter()
	listen := net.ListenConfig{Control: TakeESP}
	port, err := listen.ListenPacket(l.t.Context(), "udp", netip.AddrPortFrom(l.backup.addr, 7400).String())
	must(l.t, err)
	l.t.Cleanup(func() { port.Close() })
	l.espPort = 7400
}

// awaitTunnel waits until the hosts can talk to each other, as IPv6 does not at once.
func (l *lab) awaitTunnel() {
	l.backup.Enter()
	in, err := net.ListenUDP("udp", &net.UDPAddr{IP: l.backup.addr.AsSlice()})
	must(l.t, err)
	defer in.Close()
	l.primary.Enter()
	out, err := net.DialUDP("udp", nil, in.LocalAddr().(*net.UDPAddr))
	must(l.t, err)
	defer out.Close()
	await(l.t, "the lab's management network does not work", func(uint32) bool {
		out.Write([]byte("?"))
		in.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
		_, err := in.Read(make([]byte, 1))
		return err == nil
	})
}

func await(t *testing.T, what string, ok func(n uint32) bool) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for n := uint32(1 << 31); !ok(n); n++ {
		if time.Now().After(deadline) {
			t.Fatal(what)
		}
	}
}

// speak has the bridge learn where the guest is.
func (g *guest) speak(t *testing.T) {
	p := frame(clientMAC, etherTest, 0, 60)
	copy(p[vnetHeader+6:], g.mac)
	_, err := unix.Write(g.fd, p)
	must(t, err)
}

// sees reads until a frame of that number has come, or none is there.
func (g *guest) sees(n uint32) bool {
	for {
		p := g.tryReceive()
		if p == nil || binary.BigEndian.Uint32(p[14:]) == n {
			return p != nil
		}
	}
}

// frame has a sequence number behind its Ethernet header.
func frame(dst net.HardwareAddr, etherType uint16, seq uint32, size int) []byte {
	return bridge.Frame(clientMAC, dst, etherType, seq, size)
}

// send is the client sending one small frame a sequence number.
func (h *host) send(g *guest, seqs ...uint32) {
	for _, s := range seqs {
		h.write(frame(g.mac, etherTest, s, 60))
	}
}

func (h *host) write(p []byte) {
	h.t.Helper()
	_, err := unix.Write(h.client, p)
	must(h.t, err)
}

// tryReceive is the guest looking once; the frame without its vnet header, or nil.
func (g *guest) tryReceive() []byte {
	p := g.read()
	if p == nil {
		return nil
	}
	return p[vnetHeader:]
}

func (g *guest) read() []byte {
	buf := make([]byte, 70000)
	n, err := unix.Read(g.fd, buf)
	if err != nil {
		return nil
	}
	return buf[:n]
}

// receive is the guest getting n frames.
func (g *guest) receive(n int) ([][]byte, error) {
	return g.receiveWhile(func(all [][]byte) bool { return len(all) < n })
}

// receiveUntil is the guest getting frames up to one of that number.
func (g *guest) receiveUntil(last uint32) ([][]byte, error) {
	return g.receiveWhile(func(all [][]byte) bool { return len(all) == 0 || seqsOf(all[len(all)-1:])[0] != last })
}

func (g *guest) receiveWhile(more func([][]byte) bool) (all [][]byte, err error) {
	for deadline := time.Now().Add(patience); more(all); {
		if p := g.tryReceive(); p != nil {
			all = append(all, p)
			continue
		}
		if time.Now().After(deadline) {
			return all, fmt.Errorf("only %d frames came for %s", len(all), g.name)
		}
		poll := []unix.PollFd{{Fd: int32(g.fd), Events: unix.POLLIN}}
		unix.Poll(poll, 100)
	}
	return all, nil
}

// wantSeqs compares what the guest gets next.
func (g *guest) wantSeqs(t *testing.T, want ...uint32) {
	t.Helper()
	got, err := g.receive(len(want))
	must(t, err)
	if fmt.Sprint(seqsOf(got)) != fmt.Sprint(want) {
		t.Fatalf("%s got %v, want %v", g.name, seqsOf(got), want)
	}
}

func seqsOf(frames [][]byte) (seqs []uint32) {
	for _, f := range frames {
		seqs = append(seqs, binary.BigEndian.Uint32(f[14:]))
	}
	return seqs
}

func (h *host) taps() (names []string) {
	for _, g := range h.guests {
		names = append(names, g.name)
	}
	return names
}

// protect sets up both sides, copying.
func (l *lab) protect(c RecorderConfig) (*Mirror, *Recorder) {
	l.t.Helper()
	k := l.keep(c)
	m := l.mirror(k)
	must(l.t, m.Start())
	return m, k
}

// mirror is ready, and no more.
func (l *lab) mirror(k *Recorder) *Mirror {
	l.t.Helper()
	m, err := NewMirror(l.mirrorConfig(k))
	must(l.t, err)
	l.t.Cleanup(func() { must(l.t, m.Close()) })
	return m
}

func (l *lab) mirrorConfig(k *Recorder) MirrorConfig {
	return MirrorConfig{Name: "guest", Taps: l.primary.taps(), From: l.primary.addr, To: l.backup.addr, Ports: k.Ports(), ESP: l.esp(k)}
}

func (l *lab) esp(k *Recorder) ESP { return ESP{l.espPort, k.Secret()} }

func (l *lab) recorderConfig() RecorderConfig {
	return RecorderConfig{Name: "guest", Listen: l.backup.addr, From: l.primary.addr, NICs: len(l.backup.guests), ESPPort: l.espPort}
}

func (l *lab) keep(c RecorderConfig) *Recorder {
	l.t.Helper()
	l.backup.Enter()
	d := l.recorderConfig()
	d.LimitPackets, d.LimitBytes, d.pool = c.LimitPackets, c.LimitBytes, c.pool
	k, err := NewRecorder(d)
	must(l.t, err)
	l.t.Cleanup(func() { must(l.t, k.Close()) })
	l.primary.Enter()
	return k
}

// standby takes the backup's taps down, as those of a standby are, and has k attend them.
func (l *lab) standby(k *Recorder) {
	l.t.Helper()
	l.backup.Enter()
	defer l.primary.Enter()
	var taps []Tap
	for _, g := range l.backup.guests {
		must(l.t, netlink.LinkSetDown(byName(l.t, g.name)))
		for g.tryReceive() != nil {
		}
		taps = append(taps, Tap{Name: g.name, MAC: g.mac.String()})
	}
	must(l.t, k.PrepareTaps(taps))
	must(l.t, k.HoldTaps())
}

func (l *lab) tapsUp() {
	l.backup.Enter()
	defer l.primary.Enter()
	for _, g := range l.backup.guests {
		up(l.t, g.name)
	}
}

// kept is what the recorder has of one NIC. It waits for want frames: the kernel of a busy machine
// delivers them after the guest has its packet.
func (k *Recorder) kept(nic, want int) (frames [][]byte) {
	for end := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
		if frames = k.keptNow(nic); len(frames) >= want || time.Now().After(end) {
			return frames
		}
	}
}

func (k *Recorder) keptNow(nic int) (frames [][]byte) {
	l := k.nics[nic]
	for _, s := range l.sockets {
		drain(s, l.readCopies)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.copies.queue {
		frames = append(frames, p.data[vnetSize:])
	}
	return frames
}

// keepNothing drops what was kept till now.
func (k *Recorder) keepNothing(nic int) {
	l := k.nics[nic]
	l.mu.Lock()
	defer l.mu.Unlock()
	l.copies.take()
}

// ipFrame is one for a guest, see bridge.IPFrame.
func ipFrame(g *guest, v6 bool, proto byte, payload []byte, gso uint16, partial bool) []byte {
	return bridge.IPFrame(clientMAC, g.mac, v6, proto, payload, gso, partial)
}

func up(t testing.TB, name string) { t.Helper(); must(t, netlink.LinkSetUp(byName(t, name))) }
