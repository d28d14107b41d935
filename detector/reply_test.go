package detector

import (
	"net"
	"testing"
	"time"

	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/test/check"
)

// A connected socket receives only what a firewall counts as a reply.
func TestHeartbeatsGetReplies(t *testing.T) {
	a := start(t, "a", "127.0.0.1:0")
	beat := packet{Heartbeat: judge.Heartbeat{Sender: "b", Incarnation: 1, Sequence: 1}}.marshal(a.cluster)
	for _, path := range []*net.UDPConn{a.listen, a.second} {
		stranger, peer := &link{addr: path.LocalAddr().String()}, &link{addr: path.LocalAddr().String()}
		t.Cleanup(func() { stranger.close(); peer.close() })
		stranger.send(seal(beat, []byte("another key")), nil)
		peer.send(seal(beat, nil), nil)
		check.Until(t, "a reply arrives", func() bool { return pending(t, peer) })
		if pending(t, stranger) {
			t.Error("a heartbeat with the wrong key got a reply")
		}
		if refused := peer.send([]byte("not a heartbeat"), nil); refused || pending(t, peer) {
			t.Errorf("got refused=%v, want the reply to be discarded silently", refused)
		}
	}
}

func TestDiscardingRepliesKeepsRefusals(t *testing.T) {
	a := start(t, "a", "127.0.0.1:0")
	a.stop()
	l := &link{addr: a.addr}
	defer l.close()
	l.send(nil, nil)
	check.Until(t, "the kernel refuses", func() bool { return pending(t, l) })
	if !l.send(nil, nil) {
		t.Error("the refusal was not reported")
	}
}

// pending reports whether a link has a reply or an error to read.
func pending(t *testing.T, l *link) (ready bool) {
	raw, err := l.conn.(*net.UDPConn).SyscallConn()
	check.Must(t, err)
	check.Must(t, raw.Control(func(fd uintptr) { ready = readable(fd) }))
	return ready
}

func TestRepliesAreRare(t *testing.T) {
	r, now := replies{}, time.Unix(1000, 0)
	for i, c := range []struct {
		after       time.Duration
		sender      string
		incarnation uint64
		want        bool
	}{
		{0, "b", 5, true}, {0, "c", 5, true}, {replyInterval - 1, "b", 5, false}, {1, "b", 5, true},
		{0, "b", 6, true}, {0, "b", 5, false}, {replyInterval, "b", 5, true}, {0, "b", 6, false},
	} {
		now = now.Add(c.after)
		p := packet{Heartbeat: judge.Heartbeat{Sender: c.sender, Incarnation: c.incarnation}}
		if got := r.due(p, now); got != c.want {
			t.Errorf("heartbeat %d: got %v, want %v", i, got, c.want)
		}
	}
}
