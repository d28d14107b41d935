package tapdev

import (
	"errors"
	"fmt"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// Option is an integer socket option: its level, name and value.
type Option [3]int

// Socket opens a packet socket on a device (packet(7)) and returns its descriptor. With a filter, the socket is
// non-blocking and receives the frames that the filter accepts. Without one, it can only send.
func Socket(ifindex int, filter []bpf.Instruction, options ...Option) (fd int, err error) {
	fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("packet socket (needs CAP_NET_RAW): %w", err)
	}
	defer func() {
		if err != nil {
			unix.Close(fd)
			fd, err = -1, fmt.Errorf("packet socket: %w", err)
		}
	}()

	for _, o := range options {
		if err := unix.SetsockoptInt(fd, o[0], o[1], o[2]); err != nil {
			return fd, err
		}
	}

	at := unix.SockaddrLinklayer{Ifindex: ifindex}
	if filter != nil {
		at.Protocol = unix.ETH_P_ALL<<8&0xff00 | unix.ETH_P_ALL>>8 // network byte order
		raw, err := bpf.Assemble(filter)
		if err != nil {
			return fd, err
		}
		var prog []unix.SockFilter
		for _, r := range raw {
			prog = append(prog, unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K})
		}
		program := unix.SockFprog{Len: uint16(len(prog)), Filter: &prog[0]}
		if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &program); err != nil {
			return fd, err
		}
	}

	return fd, errors.Join(unix.SetNonblock(fd, filter != nil), unix.Bind(fd, &at))
}
