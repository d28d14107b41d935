// Package reach tests whether UDP packets reach another node's heartbeat port, and finds the largest size that does.
// Heartbeats and TCP handshakes are small, so they also cross a switch that drops full-size packets.
//
// Ask sends probes of various sizes with fragmentation disabled. The other node's detector replies with Answer. Both
// messages have this format:
//
//	bytes  meaning
//	0-3    zero, which distinguishes the packet from ESP, as in heartbeats
//	4-7    "hRQ1" for a probe, "hRA1" for a reply
//	8-23   a random ID, shared by all probes of one call to Ask
//	24-25  the size of the probe's packet, including its IP header
//	26-41  the truncated HMAC-SHA-256 of the preceding bytes, with the heartbeat key
//	42-    zero padding up to that size, in probes only
//
// Only nodes receive replies, and a reply is never larger than its probe. The package starts no goroutines.
package reach

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
)

const (
	probeMagic = "\x00\x00\x00\x00hRQ1"
	replyMagic = "\x00\x00\x00\x00hRA1"

	sizeOffset    = 24
	macOffset     = 26
	macLength     = 16
	messageLength = macOffset + macLength // the size of a reply, and of a probe without padding

	// Unanswered probes are repeated, because a busy network can lose packets.
	retryInterval = 250 * time.Millisecond
	rounds        = 5

	// A size limit is confirmed when this many probes of that size are answered, but none of the larger probes that
	// were sent just before them. Random loss produces that result less than once in 2^confirmations calls.
	confirmations = 16
	maxTrials     = 40
	trialInterval = 25 * time.Millisecond

	header4, header6 = 20 + 8, 40 + 8 // sizes of the IP and UDP headers
	maxPacket        = 65535          // the largest IP packet; the loopback device's MTU is larger
)

// commonMTUs are the sizes to try if a packet of the interface's MTU is lost. They are what common tunnels and switches
// leave of 1500 and 9000 bytes.
var commonMTUs = []int{1280, 1380, 1400, 1420, 1450, 1476, 1492, 1500, 2000, 4000, 8000, 8950, 9000}

// errLoss means that full-size probes were lost, but not demonstrably because of their size.
var errLoss = errors.New("too many probes were lost to determine the MTU")

// Result describes the path from this host to another one.
type Result struct {
	Device string // the local network device
	MTU    int    // its MTU; or Most, if a router reports a smaller MTU, to which TCP adapts
	Most   int    // the size of the largest probe that was answered, or 0 if none was
}

// Ask probes the path from a local address to a node. It takes a few milliseconds if full-size packets arrive, and up to
// 2.25 s otherwise. If it returns an error, Result.Most says nothing about the path's MTU.
func Ask(ctx context.Context, from netip.Addr, to netip.AddrPort, key []byte) (r Result, err error) {
	if r.Device, r.MTU, err = deviceTo(to.Addr()); err != nil {
		return r, err
	}
	d := net.Dialer{LocalAddr: net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0)), Control: dontFragment}
	conn, err := d.DialContext(ctx, "udp", to.String())
	if err != nil {
		return r, fmt.Errorf("probe %s: %w", to, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	p := prober{conn: conn, key: key, header: header4, most: r.MTU}
	if to.Addr().Is6() {
		p.header = header6
	}
	rand.Read(p.id[:])
	sizes := []int{p.header + messageLength, p.most}
	for range rounds {
		for _, size := range sizes {
			if size > r.Most && size <= p.most {
				p.send(size)
			}
		}
		r.Most = max(r.Most, p.receive(p.most, retryInterval))
		if r.Most == p.most {
			break
		}
		sizes = append(slices.Clone(commonMTUs), sizes...)
	}
	switch {
	case r.Most == 0 || r.Most == r.MTU:
	case p.reported && r.Most >= commonMTUs[0]:
		r.MTU = r.Most
	default:
		r.Most, err = p.confirm(r.Most)
	}
	return r, cmp.Or(ctx.Err(), err)
}

// confirm distinguishes a size limit from packet loss. It takes the largest size that has been answered, and returns it
// or a larger one that is answered now.
func (p *prober) confirm(limit int) (int, error) {
	rand.Read(p.id[:]) // Late replies to earlier probes must not count.
	answers := 0
	for range maxTrials {
		p.send(p.most)
		if next, _ := slices.BinarySearch(commonMTUs, limit+1); next < len(commonMTUs) {
			p.send(min(commonMTUs[next], p.most))
		}
		p.send(limit)
		if size := p.receive(limit, trialInterval); size > limit {
			limit, answers = size, 0
		} else if size == limit {
			answers++
		}
		// A congested link can drop everything but the smallest probes, so those confirm nothing.
		if limit == p.most || answers == confirmations && limit >= commonMTUs[0] {
			return limit, nil
		}
	}
	return limit, errLoss
}

// deviceTo returns the local network device that the route to an address uses.
func deviceTo(to netip.Addr) (name string, mtu int, err error) {
	h, err := rtnl.Open()
	if err != nil {
		return "", 0, err
	}
	defer h.Close()
	routes, err := h.RouteGet(to.AsSlice())
	if err == nil && len(routes) == 0 {
		err = errors.New("not found")
	}
	if err != nil {
		return "", 0, fmt.Errorf("look up the route to %s: %w", to, err)
	}
	link, err := h.LinkByIndex(routes[0].LinkIndex)
	if err != nil {
		return "", 0, fmt.Errorf("look up the device for %s: %w", to, err)
	}
	return link.Attrs().Name, min(link.Attrs().MTU, maxPacket), nil
}

// dontFragment disables fragmentation on a socket, and makes it ignore the kernel's cached path MTU. See
// IP_PMTUDISC_PROBE in ip(7).
func dontFragment(network, _ string, c syscall.RawConn) (err error) {
	level, option := unix.IPPROTO_IP, unix.IP_MTU_DISCOVER
	if network == "udp6" {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER
	}
	controlErr := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), level, option, unix.IP_PMTUDISC_PROBE)
	})
	return errors.Join(controlErr, err)
}

// prober is the state of one call to Ask.
type prober struct {
	conn     net.Conn
	key      []byte
	id       [16]byte
	header   int  // size of the IP and UDP headers
	most     int  // the local device's MTU
	reported bool // p router has reported that a packet was too large
}

// send sends a probe of the given packet size. It ignores errors: they either concern an earlier probe, or result in a
// missing reply.
func (p *prober) send(size int) {
	b := binary.BigEndian.AppendUint16(append([]byte(probeMagic), p.id[:]...), uint16(size))
	b = appendMAC(b, p.key)
	_, err := p.conn.Write(append(b, make([]byte, size-p.header-len(b))...))
	p.note(err)
}

func (p *prober) note(err error) { p.reported = p.reported || errors.Is(err, unix.EMSGSIZE) }

// receive waits for a reply that confirms at least the wanted size, and returns the largest size that was confirmed.
func (p *prober) receive(want int, timeout time.Duration) (most int) {
	b := make([]byte, messageLength+1)
	for end := time.Now().Add(timeout); most < want && time.Now().Before(end); {
		_ = p.conn.SetReadDeadline(end)
		n, err := p.conn.Read(b)
		p.note(err)
		switch {
		case errors.Is(err, net.ErrClosed):
			return most
		case err == nil:
			most = max(most, p.answered(b[:n]))
		}
	}
	return most
}

// answered returns the packet size that a reply confirms, or 0 if b is not a valid reply.
func (p *prober) answered(b []byte) int {
	if len(b) != messageLength || string(b[:sizeOffset]) != replyMagic+string(p.id[:]) || !authentic(b, p.key) {
		return 0
	}
	return int(binary.BigEndian.Uint16(b[sizeOffset:]))
}
