package hostnet

import (
	"fmt"
	"net"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// counter counts the frames that match a filter on some ports. It has one packet socket for each port. It never reads
// from them, and uses only their statistics. A nil counter counts nothing.
type counter []*packet.Conn

func newCounter(filter []bpf.Instruction, ports ...netlink.Link) (c counter, err error) {
	program, err := bpf.Assemble(filter)
	if err != nil {
		return nil, err
	}
	for _, port := range ports {
		device := &net.Interface{Index: port.Attrs().Index}
		conn, err := packet.Listen(device, packet.Raw, unix.ETH_P_ALL, &packet.Config{Filter: program})
		if err != nil {
			c.close()
			return nil, fmt.Errorf("count packets at %s: %w", port.Attrs().Name, err)
		}
		// With the smallest receive buffer, the kernel queues only one frame, but still counts the others.
		if raw, err := conn.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 0) })
		}
		c = append(c, conn)
	}
	return c, nil
}

// take returns the number of frames since the previous call.
func (c counter) take() (n int, err error) {
	for _, conn := range c {
		stats, err := conn.Stats()
		if err != nil {
			return n, fmt.Errorf("count packets: %w", err)
		}
		n += int(stats.Packets)
	}
	return n, nil
}

func (c counter) close() {
	for _, conn := range c {
		conn.Close()
	}
}
