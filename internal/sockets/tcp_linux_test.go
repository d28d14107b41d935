package sockets

import (
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyAnOpenTCPConnectionHasCounters(t *testing.T) {
	dial := func(network, address string) net.Conn {
		conn, err := net.Dial(network, address)
		check.Must(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check.Must(t, err)
	defer listener.Close()
	address := listener.Addr().String()

	if got := TCPInfo(dial("tcp", address)); got.State != unix.BPF_TCP_ESTABLISHED {
		t.Errorf("got the state %d, want an established connection", got.State)
	}
	open := dial("tcp", address)
	if got, want := ShortestRoundTrip(open), time.Duration(TCPInfo(open).Min_rtt)*time.Microsecond; got != want || got == 0 {
		t.Errorf("got a shortest round trip of %v, want %v", got, want)
	}
	if err := SetCongestionControl(open, "reno"); err != nil || CongestionControl(open) != "reno" {
		t.Errorf("got %q and %v, want reno", CongestionControl(open), err)
	}
	closed := dial("tcp", address)
	closed.Close()
	pipe, _ := net.Pipe()
	for name, conn := range map[string]net.Conn{"closed": closed, "UDP": dial("udp", address), "a pipe": pipe} {
		if got := TCPInfo(conn); got != (unix.TCPInfo{}) || ShortestRoundTrip(conn) != 0 || CongestionControl(conn) != "" {
			t.Errorf("%s: got %+v, want zeroes", name, got)
		}
	}
}

func TestUnconnectedSocketHasNoRoundTrip(t *testing.T) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	check.Must(t, err)
	file := os.NewFile(uintptr(fd), "socket")
	defer file.Close()
	conn, err := net.FileConn(file)
	check.Must(t, err)
	defer conn.Close()
	if got := ShortestRoundTrip(conn); got != 0 {
		t.Errorf("got %v, want 0", got)
	}
}
