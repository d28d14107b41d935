package detour

import (
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestWhatAnswerCountsAndReplies(t *testing.T) {
	const reply = flagReply | flagChecks
	probe := func(path, flags byte) []byte { return message{path, flags, 5}.marshal(nil) }
	heartbeat, padded := []byte(heartbeatMagic), append(probe(firstPath, flagPadded), make([]byte, 100)...)
	for name, c := range map[string]struct {
		from           string
		datagram       []byte
		flags          byte
		probes, second int64 // Both start at 1.
	}{
		"first network":        {"10.77.0.2:7401", probe(firstPath, 0), reply, 2, 1},
		"second network":       {"10.77.0.2:7402", probe(secondPath, 0), reply, 1, 1},
		"padded":               {"10.77.0.2:7401", padded, reply | flagPadded, 2, 1},
		"flags are not echoed": {"10.77.0.2:7401", probe(firstPath, flagWants), reply, 2, 1},
		"first heartbeat":      {"[::ffff:10.77.0.2]:40000", heartbeat, 0, 0, 0},
		"second heartbeat":     {"10.78.0.2:40000", heartbeat, 0, 1, 2},
		"other heartbeat":      {"10.77.0.3:40000", heartbeat, 0, 1, 1},
	} {
		s := Status{
			Device: "eth1", heartbeats: new(heartbeatCount),
			addr: netip.MustParseAddr("10.77.0.2"), secondAddr: netip.MustParseAddr("10.78.0.2"),
		}
		s.heartbeats.probes.Store(1)
		s.heartbeats.second.Store(1)
		d := &Detour{cfg: Config{Port: testPort}}
		d.status.Store(&map[string]Status{"peer": s})
		got, _ := parse(d.Answer(c.datagram, netip.MustParseAddrPort(c.from)), nil)
		probes, second := s.heartbeats.probes.Load(), s.heartbeats.second.Load()
		if got.flags != c.flags || probes != c.probes || second != c.second {
			t.Errorf("%s: got flags %d and the counts %d and %d, want %d, %d and %d",
				name, got.flags, probes, second, c.flags, c.probes, c.second)
		}
	}
}

func TestEachReplyReplacesThePeersFlags(t *testing.T) {
	p := peer{sequence: 10, route: route{link: secondPath}}
	for i, flag := range []byte{flagSmallOnly, flagChecks, flagDetouring, 0} {
		p.replied(message{firstPath, flagReply | flag, uint64(i + 1)}, firstPath, time.Time{})
		got := [3]bool{p.smallOnly, p.checks, p.detouring}
		if got != [3]bool{flag == flagSmallOnly, flag == flagChecks, flag == flagDetouring} {
			t.Errorf("flag %d: got smallOnly, checks and detouring %v", flag, got)
		}
	}
}

func TestPaddedReplyOnlyProvesASize(t *testing.T) {
	for flags, want := range map[byte]int{flagReply | flagPadded: 8972, flagPadded: 0} {
		p := peer{sequence: 1, route: route{link: secondPath}, size: sizeCheck{pending: 8972, sequence: 1}}
		if p.replied(message{firstPath, flags, 1}, firstPath, time.Time{}); p.size.proven != want || p.round.First {
			t.Errorf("flags %d: got %+v and %+v, want the size %d and an empty round", flags, p.size, p.round, want)
		}
	}
}

func TestReplyThroughTheWrongNetworkDoesNotCount(t *testing.T) {
	now := time.Now()
	for _, path := range []byte{firstPath, secondPath} {
		p := peer{sequence: 1, route: route{link: secondPath}}
		got := &p.paths[path]
		p.replied(message{path, flagReply, 1}, int(1-path), now)
		if !got.strayed || !got.heard.Equal(now) || !got.answered.IsZero() || p.round != (Round{}) {
			t.Errorf("path %d: got %+v and %+v, want only a stray reply", path, *got, p.round)
		}
		if p.replied(message{path, flagReply, 1}, int(path), now); got.strayed || !got.answered.Equal(now) {
			t.Errorf("path %d: got %+v, want an answer", path, *got)
		}
	}
}

func TestOnlySkippedRepliesAreGaps(t *testing.T) {
	for sequence, want := range map[uint64]int{1: 0, 2: 1, 9: 1} {
		p := peer{sequence: 10, route: route{link: secondPath}}
		if p.replied(message{firstPath, flagReply, sequence}, firstPath, time.Time{}); p.loss.gaps != want {
			t.Errorf("reply %d: got %d gaps, want %d", sequence, p.loss.gaps, want)
		}
	}
}

func TestArrivalLinkOfBothIPVersions(t *testing.T) {
	for want, control := range map[int][]byte{
		4:  unix.PktInfo4(&unix.Inet4Pktinfo{Ifindex: 4}),
		6:  unix.PktInfo6(&unix.Inet6Pktinfo{Ifindex: 6}),
		-1: nil,
	} {
		if got := arrivalLink(control); got != want {
			t.Errorf("got link %d, want %d", got, want)
		}
	}
}

func TestProbesIgnoreTheCachedPathMTU(t *testing.T) {
	for format, c := range map[string]struct{ level, option, want int }{
		ipv4: {unix.SOL_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE},
		ipv6: {unix.SOL_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_PROBE},
	} {
		got, err := unix.GetsockoptInt(newPair(t, format).a.sockets[firstPath], c.level, c.option)
		if check.Must(t, err); got != c.want {
			t.Errorf("%s: got the mode %d, want %d", format, got, c.want)
		}
	}
}
