package detector

import (
	"errors"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// A kernel sends one ICMP error per second to each host. Any datagram from this host can use it up, such as a probe of
// the second network, so several seconds may pass without a refused heartbeat. TCP resets have no such limit.

// knockLocked reports whether the kernel of a peer without a daemon has reset a connection attempt. It makes one attempt
// whenever the next refused heartbeat is overdue, and never blocks.
func (d *Detector) knockLocked(peer string, rerouted bool, now time.Time) (refused bool) {
	first := d.links[peer]
	if !d.table.RefusalOverdue(peer, now) {
		first.knock.close()
		return false
	}
	path := first
	if second := d.seconds[peer]; rerouted && second != nil {
		path = second
	}
	return first.knock.refused(path.conn)
}

// knock is a TCP connection attempt. The zero value has not started.
type knock struct {
	started bool
	socket  int
}

// refused starts the attempt between the addresses of a UDP socket, or returns its result so far.
func (k *knock) refused(like net.Conn) bool {
	if !k.started {
		return like != nil && errors.Is(k.start(like), unix.ECONNREFUSED)
	}
	code, err := unix.GetsockoptInt(k.socket, unix.SOL_SOCKET, unix.SO_ERROR)
	return err == nil && code == int(unix.ECONNREFUSED)
}

func (k *knock) start(like net.Conn) (err error) {
	from, to := *like.LocalAddr().(*net.UDPAddr), like.RemoteAddr().(*net.UDPAddr)
	from.Port = 0
	family, local := sockaddr(&from)
	if k.socket, err = unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0); err != nil {
		return err
	}
	k.started = true
	if err := unix.Bind(k.socket, local); err != nil {
		return err
	}
	_, remote := sockaddr(to)
	return unix.Connect(k.socket, remote)
}

func (k *knock) close() {
	if k.started {
		unix.Close(k.socket)
	}
	k.started = false
}

func sockaddr(a *net.UDPAddr) (family int, _ unix.Sockaddr) {
	if ip := a.IP.To4(); ip != nil {
		return unix.AF_INET, &unix.SockaddrInet4{Addr: [4]byte(ip), Port: a.Port}
	}
	return unix.AF_INET6, &unix.SockaddrInet6{Addr: [16]byte(a.IP), Port: a.Port}
}
