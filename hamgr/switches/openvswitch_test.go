package switches

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/lab"
)

var must = check.Must

const (
	client = "52:54:00:00:00:99"
	target = "tcp:127.0.0.1:6653"
)

// realSwitch is Open vSwitch without its kernel module, in a network namespace that ends with the test's thread.
type realSwitch struct {
	*testing.T
	dir     string
	sockets map[string]int    // the far end of each port
	guests  map[string]string // the MAC address behind each tap
	daemon  *exec.Cmd         // ovs-vswitchd
}

func newRealSwitch(t *testing.T, ports ...string) *realSwitch {
	t.Helper()
	if testing.Short() || os.Getuid() != 0 {
		t.Skip("starts an Open vSwitch, which needs root")
	}
	ovs, err := lab.PrepareOpenVSwitch(t.Context(), os.Stderr)
	must(t, err)
	w := &realSwitch{T: t, dir: t.TempDir(), sockets: map[string]int{}, guests: map[string]string{}}
	for name, value := range ovs.Env(os.Getenv("PATH"), w.dir) {
		t.Setenv(name, value)
	}
	host := bridge.NewHost(t)
	os.WriteFile("/proc/sys/net/ipv6/conf/default/disable_ipv6", []byte("1"), 0)
	host.Up("lo")

	w.vsctl("ovsdb-tool", "create", w.file("conf.db"), filepath.Join(os.Getenv("OVS_PKGDATADIR"), "vswitch.ovsschema"))
	w.start("ovsdb-server", w.file("conf.db"), "--remote=punix:"+w.file("db.sock"), "--unixctl="+w.file("db.ctl"))
	w.vsctl("ovs-vsctl", "--retry", "--no-wait", "init")
	w.daemon = w.start("ovs-vswitchd", "unix:"+w.file("db.sock"), "--unixctl="+w.file("switch.ctl"))
	add := []string{
		"add-br", "br-lan", "--", "set", "bridge", "br-lan", "datapath_type=netdev", "--", "set-controller",
		"br-lan", "ptcp:6653:127.0.0.1",
	}
	for _, name := range ports {
		must(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named(name), PeerName: name + "-host"}))
		for _, end := range []string{name, name + "-host"} {
			l, err := netlink.LinkByName(end)
			must(t, err)
			must(t, netlink.LinkSetUp(l))
			if end == name {
				continue
			}
			w.sockets[name], err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
			must(t, err)
			t.Cleanup(func() { unix.Close(w.sockets[name]) })
			// ETH_P_ALL
			must(t, unix.Bind(w.sockets[name], &unix.SockaddrLinklayer{Protocol: 0x0300, Ifindex: l.Attrs().Index}))
		}
		add = append(add, "--", "add-port", "br-lan", name)
	}
	w.vsctl("ovs-vsctl", add...)
	return w
}

func (w *realSwitch) file(name string) string { return filepath.Join(w.dir, name) }

func (w *realSwitch) start(name string, args ...string) *exec.Cmd {
	w.Helper()
	c := exec.Command(name, args...)
	log, err := os.Create(w.file(name + ".log"))
	must(w, err)
	c.Stdout, c.Stderr = log, log
	must(w, c.Start())
	w.Cleanup(func() {
		c.Process.Kill()
		c.Wait()
		if log.Close(); w.Failed() {
			text, _ := os.ReadFile(log.Name())
			w.Logf("%s: %s", name, text)
		}
	})
	return c
}

// vsctl runs an Open vSwitch command and waits for it.
func (w *realSwitch) vsctl(name string, args ...string) string {
	w.Helper()
	ctx, cancel := context.WithTimeout(w.Context(), 20*time.Second)
	defer cancel()
	if name == "ovs-vsctl" {
		args = append([]string{"--db=unix:" + w.file("db.sock")}, args...)
	}
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		w.Fatalf("%s %v: %v: %s", name, args, err, out)
	}
	return string(out)
}

// frame is a test frame with ports, and a number that identifies it.
type frame struct {
	from, to       string // MACs
	source, target netip.AddrPort
	proto          byte
	flags          byte // of TCP
	number         uint32
}

func (f frame) bytes() []byte {
	from, _ := net.ParseMAC(f.from)
	to, _ := net.ParseMAC(f.to)
	l4 := make([]byte, 28)
	binary.BigEndian.PutUint16(l4, f.source.Port())
	binary.BigEndian.PutUint16(l4[2:], f.target.Port())
	if binary.BigEndian.PutUint32(l4[24:], f.number); f.proto == unix.IPPROTO_TCP {
		l4[12], l4[13] = 5<<4, f.flags
	} else {
		l4[5] = byte(len(l4))
	}

	ip, kind := make([]byte, 12), []byte{8, 0}
	ip[0], ip[3], ip[8], ip[9] = 0x45, byte(20+len(l4)), 64, f.proto
	if f.source.Addr().Is6() {
		ip, kind = []byte{0x60, 0, 0, 0, 0, byte(len(l4)), f.proto, 64}, []byte{0x86, 0xdd}
	}

	ip = slices.Concat(ip, f.source.Addr().AsSlice(), f.target.Addr().AsSlice())
	if ip[0] == 0x45 { // Linux's bridge may check it
		var sum uint32
		for i := 0; i < len(ip); i += 2 {
			sum += uint32(binary.BigEndian.Uint16(ip[i:]))
		}
		binary.BigEndian.PutUint16(ip[10:], ^uint16(sum+sum>>16))
	}
	return slices.Concat(to, from, kind, ip, l4)
}

func (w *realSwitch) send(port string, f frame) {
	w.Helper()
	_, err := unix.Write(w.sockets[port], f.bytes())
	must(w, err)
}

// comes waits for a frame on one of the ports, and returns that port and the frame's destination address.
func (w *realSwitch) comes(number uint32, ports ...string) (port, mac string) {
	w.Helper()
	var wait []unix.PollFd
	for _, p := range ports {
		wait = append(wait, unix.PollFd{Fd: int32(w.sockets[p]), Events: unix.POLLIN})
	}

	b := make([]byte, 2048)
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); {
		if _, err := unix.Poll(wait, 1000); err != nil && err != unix.EINTR {
			w.Fatal(err)
		}
		for i := range wait {
			n, err := unix.Read(int(wait[i].Fd), b)
			if err != nil || n < 32 || binary.BigEndian.Uint32(b[n-4:n]) != number {
				continue
			}
			guest, there := w.guests[ports[i]]
			if !there {
				return ports[i], net.HardwareAddr(b[:6]).String()
			}
			mac := net.HardwareAddr(b[bridge.VnetHeader:][:6]).String()
			if mac == guest { // otherwise a bridge has flooded it
				return ports[i], mac
			}
		}
	}

	w.Fatalf("frame %d has come out nowhere", number)
	return "", ""
}

// TestOpenVSwitch checks that a real switch sends each flow to its member's host, and leaves other traffic alone.
func TestOpenVSwitch(t *testing.T) {
	w := newRealSwitch(t, "clients", "h1", "h2")
	sw, err := Config{Kind: "openvswitch", Address: target}.Open()
	must(t, err)
	ctx, all := t.Context(), macs(2)[:1]
	own := []netip.Addr{netip.MustParseAddr("10.0.0.77"), netip.MustParseAddr("fd00::77")}
	g := Group{Slots: []int{0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 1, 1, 1, 1}, MACs: all, Own: own}
	random := rand.New(rand.NewPCG(1, 28))
	host, number := map[string]string{all[0][0]: "h1", all[0][1]: "h2"}, uint32(0)
	sends := func(what string, f frame, want string) {
		t.Helper()
		number++
		f.number = number
		w.send("clients", f)
		if port, mac := w.comes(number, "h1", "h2"); port != host[want] || mac != want {
			t.Errorf("%s: %+v came to %s for %s, want %s", what, f, port, mac, want)
		}
	}
	talk := func(from, to string, v6 bool) frame {
		a, b := "10.0.0.1", "10.0.0.2"
		if v6 {
			a, b = "fd00::1", "fd00::2"
		}
		port := func(a string) netip.AddrPort {
			return netip.AddrPortFrom(netip.MustParseAddr(a), uint16(random.Uint32()))
		}
		return frame{
			from: from, to: to, source: port(a), target: port(b),
			proto: []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP}[random.IntN(2)],
		}
	}
	slot := func(f frame) uint16 { return (f.source.Port() ^ f.target.Port()) >> 1 & 15 }
	replace := func(group string, r Rules) {
		t.Helper()
		must(t, sw.Replace(ctx, group, r))
		// packets follow the previous rules for up to half a second
		w.vsctl("ovs-appctl", "-t", w.file("switch.ctl"), "revalidator/wait")
	}
	// the switch learns where the members are
	for name, mac := range map[string]string{"h1": all[0][0], "h2": all[0][1]} {
		number++
		f := talk(mac, client, false)
		f.number = number
		w.send(name, f)
		w.comes(number, "clients")
	}
	w.vsctl("ovs-ofctl", "add-flow", "br-lan", "cookie=0x77,priority=5,arp,actions=NORMAL")
	others := Group{Slots: g.Slots, MACs: macs(2)[1:]}.Rules()
	replace("others", others)

	rules := g.Rules()
	must(t, sw.Check(ctx, rules))
	if has, err := sw.Rules(ctx, "fw"); err != nil || len(has.Rules) > 0 {
		t.Errorf("got %v, %v, want no rules yet", has, err)
	}
	replace("fw", rules)
	for i := range 200 {
		f := talk(client, all[0][0], i%2 == 0)
		sends("a flow", f, all[0][g.Slots[slot(f)]])
	}
	sent := net.HardwareAddr(append(steer.Detour[:], 2, 1)).String()
	for i := range 20 {
		sends("a frame that another host has sent on", talk(sent, all[0][0], i%2 == 0), all[0][0])
		f := talk(client, all[0][0], i%2 == 0)
		f.target = netip.AddrPortFrom(own[(i+1)%2], f.target.Port())
		sends("a member's own address", f, all[0][0])
		sends("the other member's address", talk(client, all[0][1], i%2 == 0), all[0][1])
	}

	g.Slots = []int{1, 0, 0, 1, 0, 1, 0, 0, 1, 0, 0, 0, 0, 1, 0, 0}
	replace("fw", g.Rules())
	for i := range 50 {
		f := talk(client, all[0][0], i%2 == 0)
		sends("a flow after a change", f, all[0][g.Slots[slot(f)]])
	}
	byClient := g
	byClient.ByClient = true
	for _, g := range []Group{g, byClient} {
		replace("fw", g.Rules())
		if got, err := sw.Rules(ctx, "fw"); err != nil || !same(got, g.Rules()) {
			t.Errorf("by client %v: it has %v, %v", g.ByClient, got, err)
		}
	}
	for last := range byte(16) {
		f := talk(client, all[0][0], last%2 == 0)
		a := f.source.Addr().AsSlice()
		a[len(a)-1] = 0xa0 | last
		addr, _ := netip.AddrFromSlice(a)
		f.source = netip.AddrPortFrom(addr, f.source.Port())
		sends("a client of a NAT", f, all[0][g.Slots[last]])
	}

	replace("fw", Rules{})
	sends("after the end", talk(client, all[0][0], false), all[0][0])
	if got, err := sw.Rules(ctx, "others"); err != nil || !same(got, others) {
		t.Errorf("another group has %v, %v", got, err)
	}
	left := w.vsctl("ovs-ofctl", "dump-flows", "br-lan", "cookie=0x77/-1")
	if !strings.Contains(left, "priority=5,arp") {
		t.Errorf("a flow that is not hamgr's has gone: %s", left)
	}
}

func same(a, b Rules) bool {
	sorted := func(r Rules) []string {
		var all []string
		for _, one := range r.Rules {
			all = append(all, fmt.Sprint(one))
		}
		for _, one := range r.Own {
			all = append(all, one.String())
		}
		slices.Sort(all)
		return all
	}
	return reflect.DeepEqual(sorted(a), sorted(b))
}

// TestSwitchInTrouble checks that each failure of a switch causes one clear error within a few seconds.
func TestSwitchInTrouble(t *testing.T) {
	w := newRealSwitch(t)
	ask := func(address, want string) {
		t.Helper()
		sw, err := Config{Kind: "openvswitch", Address: address}.Open()
		must(t, err)
		rules := Group{Slots: []int{1, 1, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}, MACs: macs(2)}.Rules()
		_, listed := sw.Rules(t.Context(), "fw")
		for what, err := range map[string]error{
			"Check": sw.Check(t.Context(), rules), "Replace": sw.Replace(t.Context(), "fw", rules), "Rules": listed,
		} {
			if got := strings.ReplaceAll(fmt.Sprint(err), "\n", "|"); got != "Open vSwitch "+address+": "+want {
				t.Errorf("%s: %s, want %s", what, got, want)
			}
		}
	}

	ask("br-wan", "br-wan is not a bridge or a socket")
	ask("tcp:127.0.0.1:6654", "connecting to tcp:127.0.0.1:6654 (Connection refused)")
	w.vsctl("ovs-vsctl", "set", "bridge", "br-lan", "protocols=OpenFlow10")
	ask(target, "it does not support OpenFlow 1.4; add OpenFlow14 to the protocols of the bridge")
	w.vsctl("ovs-vsctl", "clear", "bridge", "br-lan", "protocols", "--", "--id=@few", "create", "Flow_Table",
		"flow_limit=20", "--", "set", "bridge", "br-lan", "flow_tables:0=@few")
	sw, err := Config{Kind: "openvswitch", Address: target}.Open()
	must(t, err)
	many := Group{Slots: []int{1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}, MACs: macs(2)[:1]}.Rules()
	if got, want := fmt.Sprint(sw.Check(t.Context(), many)), "Open vSwitch "+target+
		": its first table is limited to 20 flows; 1 are in use, and the group needs 65"; got != want {
		t.Errorf("a small table: %s, want %s", got, want)
	}

	must(t, w.daemon.Process.Signal(unix.SIGSTOP))
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if got, want := fmt.Sprint(sw.Replace(ctx, "fw", Rules{})), "Open vSwitch "+target+": timed out"; got != want {
		t.Errorf("a switch that hangs: %s, want %s", got, want)
	}
}

// TestSwitchByTLS checks that both ends present a certificate.
func TestSwitchByTLS(t *testing.T) {
	w := newRealSwitch(t)
	authority, err := identity.NewAuthority("test")
	must(t, err)
	files := func(name string) []string {
		return []string{w.file(name + "/node.key"), w.file(name + "/node.crt"), w.file(name + "/authority.crt")}
	}

	for _, name := range []string{"switch", "host"} {
		must(t, authority.Enroll(w.file(name), name, netip.MustParseAddr("127.0.0.1")))
	}
	w.vsctl("ovs-vsctl",
		append(append([]string{"set-ssl"}, files("switch")...), "--", "set-controller", "br-lan",
			"pssl:6654:127.0.0.1")...)
	f := files("host")
	c := Config{Kind: "openvswitch", Address: "ssl:127.0.0.1:6654", Key: f[0], Certificate: f[1], CA: f[2]}
	sw, err := c.Open()
	must(t, err)
	rules := Group{Slots: []int{1, 1, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}, MACs: macs(2)}.Rules()
	must(t, sw.Replace(t.Context(), "fw", rules))
	if got, err := sw.Rules(t.Context(), "fw"); err != nil || !same(got, rules) {
		t.Errorf("got %v, %v, want %v", got, err, rules)
	}

	c.Key = "/nowhere"
	sw, err = c.Open()
	must(t, err)
	if err := sw.Replace(t.Context(), "fw", rules); err == nil || !strings.Contains(err.Error(), "No such file") {
		t.Errorf("without its key: %v", err)
	}
}
