package detour

import (
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

const (
	trialTimeout  = 2500 * time.Millisecond // allows for one lost SYN
	trialInterval = 10 * time.Second
	trialRetry    = 500 * time.Millisecond
)

// trialData is an incomplete TLS record, so the peer's daemon keeps the connection open and logs nothing.
var trialData = [16000]byte{0x16, 3, 1, 0x40, 0}

// trial repeatedly opens a TCP connection through one network, and sends a full-size segment. Probes also cross a
// firewall that passes only UDP, and a switch that drops large frames, but replication does not.
type trial struct {
	passed    bool   // the result of the last complete attempt
	smallOnly bool   // that attempt has connected, but lost its segment
	verified  period // of the last successful attempt

	running  bool
	socket   int
	began    time.Time
	advanced time.Time // when the attempt sent its SYN or its segment
	sent     int       // the payload of that segment; zero until the connection is established
	datagram int       // the payload of a UDP packet as large as the last segment
}

// period is the time from the start of an attempt to its end.
type period struct{ began, ended time.Time }

// extraHeader returns by how much a connection's TCP header is longer than a UDP header.
func extraHeader(info *unix.TCPInfo) int {
	const hasTimestamps = 1 // TCPI_OPT_TIMESTAMPS
	return 12 + 12*int(info.Options&hasTimestamps)
}

// connects reports whether the network is better than none. Raft and the API use small segments, so the guests can at
// least continue without their replicas.
func (t *trial) connects() bool { return t.passed || t.smallOnly }

// due reports whether the second network needs another attempt.
func (t *trial) due(now time.Time) bool {
	age := now.Sub(t.began)
	return age >= trialInterval || !t.passed && age >= trialRetry
}

// start begins an attempt on a path, unless one is running.
func (t *trial) start(cfg Config, path byte, to netip.Addr, now time.Time) {
	if t.running {
		return
	}
	fd, err := bind(unix.SOCK_STREAM, netip.AddrPortFrom(cfg.First, probePort(cfg.Port, path)))
	if err != nil {
		return // This says nothing about the network.
	}
	t.socket, t.running, t.began, t.advanced, t.sent = fd, true, now, now, 0
	_ = unix.Connect(fd, sockaddr(to, cfg.Port)) // poll finds the result.
}

// poll advances the attempt, and reports whether it has just ended. It fails if it has not advanced for the timeout.
func (t *trial) poll(now time.Time, timeout time.Duration) (ended bool) {
	if !t.running {
		return false
	}
	info, err := unix.GetsockoptTCPInfo(t.socket, unix.IPPROTO_TCP, unix.TCP_INFO)
	switch {
	case err != nil:
		t.abort()
		return false
	case t.sent == 0 && info.State == unix.BPF_TCP_ESTABLISHED:
		t.sent, t.advanced = min(int(info.Snd_mss), len(trialData)), now
		t.datagram = t.sent + extraHeader(info)
		_ = unix.Send(t.socket, trialData[:t.sent], unix.MSG_NOSIGNAL) // A failure counts as packet loss.
		return false
	case info.Bytes_acked > uint64(t.sent): // The SYN counts, and suffices if the peer has stopped waiting.
		t.passed, t.smallOnly, t.verified = true, false, period{t.began, now}
	case now.Sub(t.advanced) >= timeout:
		t.passed, t.smallOnly = false, t.sent > 0
	default:
		return false
	}
	t.abort()
	return true
}

func (t *trial) abort() {
	if t.running {
		unix.Close(t.socket)
	}
	t.running = false
}
