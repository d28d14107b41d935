package detector

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

// withoutRefusals returns a detector whose peer has refused a heartbeat and then refuses no more, as if other datagrams
// used up its ICMP errors. run lets time pass, and reports whether the peer's host has always counted as up.
func withoutRefusals(t *testing.T, rerouted bool) (addr string, d *Detector, run func(time.Duration) bool) {
	t.Helper()
	listen := func(addr string) net.PacketConn {
		conn, err := net.ListenPacket("udp", addr)
		check.Must(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	daemon, now := listen("127.0.74.2:0"), time.Unix(1000, 0)
	addr = daemon.LocalAddr().String()
	daemon.Close()
	cfg := Config{Self: "a", Listen: "127.0.74.1:0", Now: func() time.Time { return now }}
	cfg.Peers = map[string]Peer{"b": {Addr: addr}}
	if rerouted { // A connection attempt on this first path is accepted, and proves nothing.
		dead := listen("127.0.74.3:0").LocalAddr().String()
		acceptTCP(t, dead)
		cfg.Second, cfg.Detour, cfg.Peers["b"] = "127.0.74.1:0", fakeDetour("b"), Peer{Addr: dead, Second: addr}
	}
	d, err := New(cfg)
	check.Must(t, err)
	t.Cleanup(d.closeAll)

	run = func(length time.Duration) (up bool) {
		up = true
		for end := now.Add(length); now.Before(end); {
			now = now.Add(max(d.tick(), time.Millisecond))
			up = up && d.HostSilence("b") == 0
		}
		return up
	}
	check.Until(t, "a heartbeat is refused", func() bool { run(DefaultInterval); return d.Status()["b"].State == ProcessDown })
	listen(addr)
	return addr, d, run
}

func acceptTCP(t *testing.T, addr string) {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	check.Must(t, err)
	t.Cleanup(func() { l.Close() })
}

func TestHostStaysUpWithoutICMPErrors(t *testing.T) {
	for _, rerouted := range []bool{false, true} {
		addr, d, run := withoutRefusals(t, rerouted)
		if !run(10 * time.Second) {
			t.Errorf("rerouted=%v: got a silent host, although it resets connections", rerouted)
		}
		acceptTCP(t, addr)
		if run(3 * time.Second); d.HostSilence("b") == 0 || d.links["b"].knock.started {
			t.Errorf("rerouted=%v: got %+v without any refusal, want a silent host and no attempt", rerouted, d.Status())
		}
	}
}

// Other errors, such as an unreachable host, do not prove that its kernel runs. A loopback test can only cause this one.
func TestKnockIgnoresOtherErrors(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 74, 2)})
	check.Must(t, err)
	defer listener.Close()
	l := &link{addr: listener.Addr().String()}
	defer l.close()
	l.send(nil, net.ParseIP("127.0.74.1"))
	l.knock.refused(l.conn)

	conn, err := listener.AcceptTCP()
	check.Must(t, err)
	check.Must(t, errors.Join(conn.SetLinger(0), conn.Close()))
	check.Until(t, "the attempt has an error", func() bool {
		socket := []unix.PollFd{{Fd: int32(l.knock.socket)}}
		_, _ = unix.Poll(socket, 0)
		return socket[0].Revents&unix.POLLERR != 0
	})
	if l.knock.refused(l.conn) {
		t.Error("got a refusal, want none for another error")
	}
}

func TestKnockUsesTheHeartbeatsAddresses(t *testing.T) {
	for _, c := range []struct{ from, to string }{{"127.0.74.1", "127.0.74.2:0"}, {"::1", "[::1]:0"}} {
		listener, err := net.Listen("tcp", c.to)
		check.Must(t, err)
		l := &link{addr: listener.Addr().String()}
		if l.knock.refused(l.conn) || l.knock.started {
			t.Error("got an attempt before the first heartbeat")
		}
		l.send(nil, net.ParseIP(c.from))
		l.knock.refused(l.conn)
		conn, err := listener.Accept()
		check.Must(t, err)
		if got := conn.RemoteAddr().(*net.TCPAddr).IP.String(); got != c.from || l.knock.refused(l.conn) {
			t.Errorf("got a connection from %s, want one from %s that is no refusal", got, c.from)
		}

		l.close()
		check.Must(t, conn.SetDeadline(time.Now().Add(check.Patience)))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("got %v after the link was closed, want the end of the connection", err)
		}
		check.Must(t, errors.Join(conn.Close(), listener.Close()))
	}
}
