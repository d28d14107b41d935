package input

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
	hosts "github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/lab/labtest"
)

// TestEncrypted: nobody on the network between the hosts can read what is sent to a guest, or add to it.
func TestEncrypted(t *testing.T) {
	if err := ProbeESP(); err != nil {
		t.Skipf("this kernel has no ESP; make soak runs this test on one that has (TestOnADistributionsKernel): %v", err)
	}
	for _, v6 := range []bool{false, true} {
		l := newLab(t, 1, v6)
		l.backup.Enter()
		wire := listenTo(t, "m")
		l.primary.Enter()
		m, k := l.protect(RecorderConfig{})

		secret := []byte("what only the guest may know")
		p := frame(l.primary.guests[0].mac, etherTest, 1, 1400)
		copy(p[100:], secret)
		l.primary.write(p)
		if all := k.kept(0, 1); len(all) != 1 || !bytes.Contains(all[0], secret) {
			t.Errorf("IPv6 %v: %d copies were kept", v6, len(all))
		}
		passed := 0
		for buf := make([]byte, 70000); ; passed++ {
			n, err := unix.Read(wire, buf)
			if err != nil {
				break
			}
			if bytes.Contains(buf[:n], secret) {
				t.Errorf("IPv6 %v: the network between the hosts has seen the packet", v6)
			}
		}
		if passed == 0 {
			t.Errorf("IPv6 %v: nothing was seen of the network", v6)
		}

		// What comes in the clear from the primary's address may be anybody's.
		must(t, m.out.close(m.kernel))
		l.primary.send(l.primary.guests[0], 2)
		l.awaitTunnel()
		if all := k.keptNow(0); len(all) != 1 {
			t.Errorf("IPv6 %v: %d copies were kept, and one was not encrypted", v6, len(all))
		}
		must(t, m.Close())
		must(t, k.Close())
		l.flushIPsec(wire)
	}
}

// flushIPsec checks that no copy is readable on the wire after a host's IPsec settings were flushed, and that copies
// arrive again. The first copy after the repair must arrive, which it does only with a new sequence number.
func (l *lab) flushIPsec(wire int) {
	t, secret := l.t, []byte("what only the guest may know")
	m, k := l.protect(RecorderConfig{})
	send := func(number uint32) {
		p := frame(l.primary.guests[0].mac, etherTest, number, 200)
		copy(p[100:], secret)
		l.primary.write(p)
	}
	wantArrival := func(number uint32) {
		send(number)
		check.Until(t, "a copy arrives", func() bool { return slices.Contains(seqsOf(k.keptNow(0)), number) })
	}
	wantArrival(1)
	for i, c := range []struct {
		host             *host
		e                *encryption
		states, policies bool
	}{
		{l.primary, m.out, true, true}, {l.backup, k.in, true, true},
		{l.primary, m.out, true, false}, {l.primary, m.out, false, true},
	} {
		c.host.Enter()
		if c.policies {
			must(t, netlink.XfrmPolicyFlush())
		}
		if c.states {
			must(t, netlink.XfrmStateFlush(netlink.XFRM_PROTO_ESP))
		}
		send(0)
		check.Until(t, "the IPsec state is reinstalled", func() bool {
			socket, err := openXfrm()
			must(t, err)
			defer socket.Close()
			observer := espKeeper{encryption: &encryption{state: c.e.state, socket: socket}}
			restored := observer.check() == nil && binary.NativeEndian.Uint32(observer.sequence[4:]) >= sequenceGap
			policies, _ := netlink.XfrmPolicyList(netlink.FAMILY_ALL)
			return restored && len(policies) == len(c.e.policies)
		})
		wantArrival(uint32(2 + i))
	}
	for buf := make([]byte, 70000); ; {
		n, err := unix.Read(wire, buf)
		if err != nil {
			break
		}
		if bytes.Contains(buf[:n], secret) {
			t.Error("got a readable copy on the wire after a flush")
		}
	}
	m.out.stop() // as if the process had died
	must(t, Sweep())
	if left, err := netlink.XfrmPolicyList(netlink.FAMILY_ALL); err != nil || len(left) > 0 {
		t.Errorf("got the policies %v (%v) after Sweep, want none", left, err)
	}
}

// A guard drops plain datagrams on its ports only, survives a reload of the firewall, and leaves nothing behind.
func TestGuard(t *testing.T) {
	if labtest.On(hosts.UML) {
		return // That kernel has no nftables for IP, so TestEncrypted covers the sub-policies there.
	}
	bridge.NewHost(t).Up("lo")
	for _, to := range []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.IPv6Loopback()} {
		for _, direction := range []netlink.Dir{netlink.XFRM_DIR_OUT, netlink.XFRM_DIR_IN} {
			c, err := net.ListenUDP("udp", &net.UDPAddr{IP: to.AsSlice()})
			must(t, err)
			defer c.Close()
			other, err := net.Dial("udp", c.LocalAddr().String())
			must(t, err)
			defer other.Close()
			wantNext := func(want string) {
				t.Helper()
				buf := make([]byte, 20)
				must(t, c.SetReadDeadline(time.Now().Add(patience)))
				if n, err := c.Read(buf); string(buf[:n]) != want {
					t.Fatalf("%v, %v: got %q (%v), want %q", to, direction, buf[:n], err, want)
				}
			}
			name := fmt.Sprint("hamgr-", portOf(c))
			g, err := newGuard(name, direction, to, []uint16{9, portOf(c)})
			must(t, err)
			if _, err := newGuard(name, direction, to, nil); !errors.Is(err, unix.EPERM) {
				t.Errorf("got %v for a table that has an owner, want EPERM", err)
			}
			firewall, err := newGuard("firewall", direction, to, nil)
			must(t, err)
			flushRuleset := nftMessage(unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_DELTABLE, 0, unix.AF_UNSPEC)
			must(t, errors.Join(nftCommit(firewall.socket, [][]byte{flushRuleset}), firewall.close()))
			c.WriteTo([]byte("guarded"), c.LocalAddr())
			other.Write([]byte("another port"))
			wantNext("another port")
			must(t, g.close())
			c.WriteTo([]byte("unguarded"), c.LocalAddr())
			wantNext("unguarded")
		}
	}
}

// listenTo opens a packet socket that sees all that a device receives.
func listenTo(t *testing.T, dev string) int {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	must(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	all := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
	must(t, unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: byName(t, dev).Attrs().Index}))
	return fd
}
