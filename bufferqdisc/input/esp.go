package input

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// ESP is how the kernels of both hosts hide a session's copies from the network, and refuse forged ones: AES-GCM in ESP
// (RFC 4303, RFC 4106), in UDP (RFC 3948).
type ESP struct {
	Port   uint16 // UDP, the same on both hosts. The backup needs a socket there, see TakeESP
	Secret []byte // of the backup's Recorder
}

const (
	spiSize    = 4
	secretSize = spiSize + 16 + 4 // an SPI, an AES key, and the salt of RFC 4106

	// espID is in all of the kernel's ESP settings that are ours.
	espID = rtnl.ESPRequestID
	// espPriority comes before what an IPsec daemon sets for all that goes between two hosts.
	espPriority = 100
	// espWindow is by how many datagrams one may be late.
	espWindow = 2048
	// espOverhead is what ESP adds to a datagram at most: UDP, SPI and sequence, IV, padding with its length, the check.
	espOverhead = 8 + 8 + 8 + 5 + 16
)

// newSecret makes what both hosts need to know of a session. It must not be used for another one.
func newSecret() []byte {
	s := make([]byte, secretSize)
	rand.Read(s)
	s[0] |= 1 // the SPIs up to 255 are reserved
	return s
}

// encryption is what the kernel has been told: a state with the key, and for each port a policy that lets pass nothing
// else.
type encryption struct {
	state    *netlink.XfrmState
	policies []*netlink.XfrmPolicy
	ports    [][]uint16 // that are encrypted, for each NIC
	guard    *guard     // drops the copies while the policies are missing; nil if they are sub-policies
	socket   xfrmSocket
	stop     func() // stops the espKeeper; nil until it runs
}

// encrypt is for one direction: packets that this host sends from one address to the other, or that it receives. They have
// one of the ports at both ends. With another source address, none leaves. After an error nothing is left behind.
func encrypt(h *rtnl.Handle, direction netlink.Dir, from, to netip.Addr, esp ESP, ports [][]uint16) (*encryption, error) {
	if len(esp.Secret) != secretSize {
		return nil, fmt.Errorf("the secret has %d bytes, expected %d", len(esp.Secret), secretSize)
	}
	spi := int(binary.BigEndian.Uint32(esp.Secret))
	e := &encryption{state: &netlink.XfrmState{
		Src: from.AsSlice(), Dst: to.AsSlice(), Proto: netlink.XFRM_PROTO_ESP, Mode: netlink.XFRM_MODE_TRANSPORT, Spi: spi, Reqid: espID,
		Aead:  &netlink.XfrmStateAlgo{Name: "rfc4106(gcm(aes))", Key: esp.Secret[spiSize:], ICVLen: 128},
		Encap: &netlink.XfrmStateEncap{Type: netlink.XFRM_ENCAP_ESPINUDP, SrcPort: int(esp.Port), DstPort: int(esp.Port)},
		ESN:   true, ReplayWindow: espWindow, // without ESN it ends after 2^32 datagrams
	}}
	if err := h.XfrmStateAdd(e.state); err != nil {
		return nil, fmt.Errorf("this kernel cannot encrypt packet copies (ESP; modprobe esp4 esp6): %w", err)
	}
	var err, unguarded error
	if e.socket, err = openXfrm(); err != nil {
		return nil, errors.Join(err, e.close(h))
	}
	e.guard, unguarded = newGuard(fmt.Sprintf("hamgr-%08x", spi), direction, to, slices.Concat(ports...))
	for _, nic := range ports {
		var usable []uint16
		for _, port := range nic {
			p := &netlink.XfrmPolicy{
				Dst: &net.IPNet{IP: to.AsSlice(), Mask: net.CIDRMask(to.BitLen(), to.BitLen())}, Proto: unix.IPPROTO_UDP, SrcPort: int(port), DstPort: int(port),
				Dir: direction, Priority: espPriority,
				Tmpls: []netlink.XfrmPolicyTmpl{{Src: e.state.Src, Dst: e.state.Dst, Proto: e.state.Proto, Mode: e.state.Mode, Spi: spi, Reqid: espID}},
			}
			err := e.table(h).XfrmPolicyAdd(p)
			if errors.Is(err, unix.EEXIST) && direction == netlink.XFRM_DIR_OUT {
				continue // another guest's late copies go there
			}
			if err != nil {
				return nil, errors.Join(unguarded, fmt.Errorf("encrypt traffic to port %d: %w", port, err), e.close(h))
			}
			e.policies, usable = append(e.policies, p), append(usable, port)
		}
		e.ports = append(e.ports, usable)
	}
	if err := e.keepInstalled(); err != nil {
		return nil, errors.Join(err, e.close(h))
	}
	return e, nil
}

// close may be called again.
func (e *encryption) close(h *rtnl.Handle) error {
	if e == nil || e.state == nil {
		return nil
	}
	if e.stop != nil {
		e.stop()
	}
	err := errors.Join(e.uninstall(h), e.guard.close())
	e.socket.Close()
	e.state, e.policies = nil, nil
	if err != nil {
		return fmt.Errorf("remove the key for packet copies: %w", err)
	}
	return nil
}

// Sweep removes the keys that an earlier process has left, and before that the tunnels that would go on without. No Mirror and no
// Recorder may be open.
func Sweep() error {
	h, err := open(nil)
	if err != nil {
		return err
	}
	defer h.Close()
	links, err := h.LinkList()
	errs := []error{err}
	for _, l := range links {
		name := l.Attrs().Name
		if l.Type() == "vxlan" && strings.HasPrefix(name, tunnelPrefix) && len(name) == len(hook.DeviceName(tunnelPrefix, "")) {
			errs = append(errs, removeDevice(h, name))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	states, err := h.XfrmStateList(netlink.FAMILY_ALL)
	policies, err2 := h.XfrmPolicyList(netlink.FAMILY_ALL)
	sub, err3 := openXfrm()
	if err3 == nil {
		defer sub.Close()
	}
	errs = []error{err, err2, err3}
	for _, s := range states {
		if s.Reqid == espID {
			errs = append(errs, h.XfrmStateDel(&s))
		}
	}
	for _, p := range policies {
		if len(p.Tmpls) > 0 && p.Tmpls[0].Reqid == espID {
			if err = h.XfrmPolicyDel(&p); isRemoved(err) && err3 == nil {
				err = sub.XfrmPolicyDel(&p)
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// TakeESP has the kernel take ESP out of what comes to a UDP socket, see net.ListenConfig. The rest must begin with four zero
// octets. A kernel that cannot do it does not encrypt either, which ProbeESP finds out: it is no error.
func TakeESP(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_ENCAP, unix.UDP_ENCAP_ESPINUDP)
	})
}

// ProbeESP finds out what this kernel or process lacks to encrypt copies; nil: nothing.
func ProbeESP() error {
	h, err := open(nil)
	if err != nil {
		return err
	}
	defer h.Close()
	nobody := netip.AddrFrom4([4]byte{192, 0, 2, 1}) // for documentation (RFC 5737)
	e, err := encrypt(h, netlink.XFRM_DIR_OUT, nobody, nobody, ESP{1, newSecret()}, [][]uint16{{9}})
	return errors.Join(err, e.close(h))
}

func (e *encryption) uninstall(h *rtnl.Handle) (err error) {
	for _, p := range e.policies {
		err = errors.Join(err, unlessRemoved(e.table(h).XfrmPolicyDel(p)))
	}
	return errors.Join(err, unlessRemoved(h.XfrmStateDel(e.state)))
}

func (e *encryption) table(main *rtnl.Handle) policyTable {
	if e.guard == nil {
		return e.socket
	}
	return main
}
