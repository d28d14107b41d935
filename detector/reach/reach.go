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
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"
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

// Ask probes the path from a local address to a node. It takes a few milliseconds if full-size packets arrive, and up
// to 2.25 s otherwise. If it returns an error, Result.Most says nothing about the path's MTU.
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
