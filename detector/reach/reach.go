// Package reach finds out whether datagrams get through to the port at which another node receives heartbeats, and how large they may be. A heartbeat is small, so it
// arrives also where a switch drops larger packets. TCP does not show that either: its first packets are small.
//
// Ask sends questions that may not be fragmented, each as long as a packet that it is about. The detector of the other node has Answer answer them:
//
//	octets  meaning
//	0-3     zero: it is no ESP, as with heartbeats
//	4-7     "hRQ1": a question; "hRA1": the answer to it
//	8-23    random octets, the same in all questions of an Ask
//	24-25   the size of the packet with the question, its IP header included
//	26-41   the beginning of an HMAC-SHA-256 of all before it, with the key of the heartbeats
//	42-     zeros up to that size, in questions only
//
// So only a node gets an answer, and an answer is never longer than its question. The package has no goroutines.
package reach

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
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
	question = "\x00\x00\x00\x00hRQ1"
	answer   = "\x00\x00\x00\x00hRA1"

	atSize     = 24
	atSeal     = 26
	sealLength = 16
	length     = atSeal + sealLength // of an answer, and of the shortest question

	// A question is sent again until it is answered, as a busy network may lose some.
	again  = 250 * time.Millisecond
	rounds = 5

	header4, header6 = 20 + 8, 40 + 8 // IP and UDP
	largest          = 65535          // packet of IP; the loopback has a larger MTU
)

// usual are the sizes that are tried when a packet of the interface's MTU gets lost: what tunnels and switches leave of 1500 and 9000 octets.
var usual = []int{1280, 1380, 1400, 1420, 1450, 1476, 1492, 1500, 2000, 4000, 8000, 8950, 9000}

// Result is what has got through from this host to another one.
type Result struct {
	Device string // of this host, through which it reaches the other one
	MTU    int    // of that device, or Most if a router reports larger packets, as TCP then sends smaller ones by itself
	Most   int    // the size of the largest packet that was answered, up to MTU; 0: none was
}

// Is says that a datagram is a question.
func Is(datagram []byte) bool {
	return len(datagram) >= length && string(datagram[:len(question)]) == question
}

// Answer is the answer to a question; nil: it was made without the key, or is no question. The datagram may be cut short after its first 42 octets.
func Answer(datagram, key []byte) []byte {
	if !Is(datagram) || !sealed(datagram, key) {
		return nil
	}
	return seal(append([]byte(answer), datagram[len(question):atSeal]...), key)
}

func seal(b, key []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(b)
	return append(b, h.Sum(nil)[:sealLength]...)
}

func sealed(b, key []byte) bool {
	return len(b) >= length && hmac.Equal(b[:length], seal(slices.Clone(b[:atSeal]), key))
}

// Ask finds out what gets through from an address of this host to a node. It takes 1.25 s if something does not, and a few milliseconds if all does.
func Ask(ctx context.Context, from netip.Addr, to netip.AddrPort, key []byte) (r Result, err error) {
	if r.Device, r.MTU, err = deviceTo(to.Addr()); err != nil {
		return r, err
	}
	d := net.Dialer{LocalAddr: net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0)), Control: whole}
	conn, err := d.DialContext(ctx, "udp", to.String())
	if err != nil {
		return r, fmt.Errorf("ask %s: %w", to, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	a := asking{conn: conn, key: key, header: header4, most: r.MTU}
	if to.Addr().Is6() {
		a.header = header6
	}
	rand.Read(a.id[:])
	sizes := []int{a.header + length, a.most}
	for range rounds {
		for _, size := range sizes {
			if size > r.Most && size <= a.most {
				a.send(size)
			}
		}
		if r.Most = max(r.Most, a.receive()); r.Most == a.most {
			break
		}
		sizes = append(slices.Clone(usual), sizes...)
	}
	if a.reported && r.Most > 0 {
		r.MTU = r.Most
	}
	return r, ctx.Err()
}

// deviceTo is the device through which this host reaches an address.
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
		return "", 0, fmt.Errorf("the route to %s: %w", to, err)
	}
	link, err := h.LinkByIndex(routes[0].LinkIndex)
	if err != nil {
		return "", 0, fmt.Errorf("the device to %s: %w", to, err)
	}
	return link.Attrs().Name, min(link.Attrs().MTU, largest), nil
}

// whole has a socket send no fragments, whatever the kernel believes to know of the path (IP_PMTUDISC_PROBE in ip(7)).
func whole(network, _ string, c syscall.RawConn) (err error) {
	level, option := unix.IPPROTO_IP, unix.IP_MTU_DISCOVER
	if network == "udp6" {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER
	}
	refused := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), level, option, unix.IP_PMTUDISC_PROBE) })
	return errors.Join(refused, err)
}

// asking is one Ask.
type asking struct {
	conn     net.Conn
	key      []byte
	id       [16]byte
	header   int
	most     int
	reported bool // a router has said that a packet is too large
}

// send sends a question in a packet of a size. An error is about an earlier one, or the kernel does not send it: then there is no answer.
func (a *asking) send(size int) {
	b := binary.BigEndian.AppendUint16(append([]byte(question), a.id[:]...), uint16(size))
	b = seal(b, a.key)
	_, err := a.conn.Write(append(b, make([]byte, size-a.header-len(b))...))
	a.note(err)
}

func (a *asking) note(err error) { a.reported = a.reported || errors.Is(err, unix.EMSGSIZE) }

// receive is the largest size that is answered before it is time to ask again.
func (a *asking) receive() (most int) {
	b := make([]byte, length+1)
	for end := time.Now().Add(again); most < a.most && time.Now().Before(end); {
		_ = a.conn.SetReadDeadline(end)
		n, err := a.conn.Read(b)
		a.note(err)
		switch {
		case errors.Is(err, net.ErrClosed):
			return most
		case err == nil:
			most = max(most, a.answered(b[:n]))
		}
	}
	return most
}

// answered is the size that an answer is about; 0: it is no answer.
func (a *asking) answered(b []byte) int {
	if len(b) != length || string(b[:len(answer)]) != answer || string(b[len(answer):atSize]) != string(a.id[:]) || !sealed(b, a.key) {
		return 0
	}
	return int(binary.BigEndian.Uint16(b[atSize:]))
}
