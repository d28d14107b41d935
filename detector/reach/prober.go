package reach

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
)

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
	reported bool // a router has reported that a packet was too large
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
	_ = sockets.ReadUntil(p.conn, time.Now().Add(timeout), func() (bool, error) { // An error means that no reply has come.
		n, err := p.conn.Read(b)
		p.note(err)
		switch {
		case errors.Is(err, net.ErrClosed), errors.Is(err, os.ErrDeadlineExceeded):
			return false, err
		case err == nil:
			most = max(most, p.answered(b[:n]))
		}
		return most >= want, nil
	})
	return most
}

// answered returns the packet size that a reply confirms, or 0 if b is not a valid reply.
func (p *prober) answered(b []byte) int {
	if len(b) != messageLength || string(b[:sizeOffset]) != replyMagic+string(p.id[:]) || !authentic(b, p.key) {
		return 0
	}
	return int(binary.BigEndian.Uint16(b[sizeOffset:]))
}
