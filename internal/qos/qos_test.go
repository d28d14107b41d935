package qos

import (
	"crypto/tls"
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestSet(t *testing.T) {
	for _, tc := range []struct {
		addr          string
		level, option int
	}{
		{"127.0.0.1:0", unix.IPPROTO_IP, unix.IP_TOS},
		{"[::1]:0", unix.IPPROTO_IPV6, unix.IPV6_TCLASS},
	} {
		t.Run(tc.addr, func(t *testing.T) {
			listener, err := net.Listen("tcp", tc.addr)
			if err != nil {
				t.Skipf("this machine lacks the address: %v", err)
			}
			defer listener.Close()

			conn, err := net.Dial("tcp", listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()

			socket, err := conn.(*net.TCPConn).File()
			if err != nil {
				t.Fatal(err)
			}
			defer socket.Close()

			for _, want := range []Class{Bulk, Heartbeat, Default} {
				if err := Set(tls.Client(conn, &tls.Config{}), want); err != nil {
					t.Fatal(err)
				}
				tos, _ := unix.GetsockoptInt(int(socket.Fd()), tc.level, tc.option)
				priority, _ := unix.GetsockoptInt(int(socket.Fd()), unix.SOL_SOCKET, unix.SO_PRIORITY)
				if got := (Class{tos >> 2, priority}); got != want {
					t.Errorf("got %+v, want %+v", got, want)
				}
			}
		})
	}
}

func TestSetWithoutSocket(t *testing.T) {
	conn, _ := net.Pipe()
	if err := Set(conn, Bulk); err == nil {
		t.Error("got no error for a pipe, want one")
	}
}

func TestPrepareProbes(t *testing.T) {
	check.NeedRoot(t)
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	check.Must(t, err)
	defer unix.Close(fd)
	PrepareProbes(fd)
	priority, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PRIORITY)
	buffer, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF)
	if priority != Heartbeat.Priority || buffer < probeBuffer {
		t.Errorf("got priority %d and %d bytes, want %d and %d", priority, buffer, Heartbeat.Priority, probeBuffer)
	}
}
