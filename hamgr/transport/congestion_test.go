package transport

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
	"github.com/hamgr/hamgr/test/check"
)

func TestWhichLossesAreRandom(t *testing.T) {
	for name, c := range map[string]struct {
		each unix.TCPInfo // the counters are those of one interval
		want bool
	}{
		"no loss":              {unix.TCPInfo{Data_segs_out: 1000, Rtt: 10_000}, false},
		"loss without a queue": {unix.TCPInfo{Data_segs_out: 1000, Total_retrans: 1, Rtt: 11_000, Snd_ssthresh: 500}, true},
		"a full queue":         {unix.TCPInfo{Data_segs_out: 1000, Total_retrans: 9, Rtt: 30_000, Snd_ssthresh: 500}, false},
		"a small window":       {unix.TCPInfo{Data_segs_out: 1000, Total_retrans: 9, Rtt: 30_000, Snd_ssthresh: 10}, true},
		"rare losses":          {unix.TCPInfo{Data_segs_out: lossySegments, Total_retrans: 1, Rtt: 10_000}, false},
		"needless repetitions": {unix.TCPInfo{Data_segs_out: 1000, Total_retrans: 1, Dsack_dups: 1, Rtt: 10_000}, false},
	} {
		var w lossWatch
		info, got := c.each, false
		for i := uint32(1); i <= 100 && !got; i++ {
			info.Data_segs_out, info.Total_retrans = i*c.each.Data_segs_out, i*c.each.Total_retrans
			info.Dsack_dups, info.Min_rtt = i*c.each.Dsack_dups, 10_000
			got = w.isLossy(info)
		}
		if got != c.want {
			t.Errorf("%s: got lossy = %t", name, got)
		}
	}
}

func TestBBRStarvesOnlyFarAboveItsEstimate(t *testing.T) {
	for _, c := range []struct {
		estimate, roundTrip time.Duration // in milliseconds
		want                bool
	}{{1, 10, false}, {10, 30, false}, {10, 60, true}, {1, 100, true}, {100, 200, false}, {0, 100, false}} {
		if got := starves(unix.TCPInfo{Rtt: uint32(1000 * c.roundTrip)}, c.estimate*time.Millisecond); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func congestionControlOf(t *testing.T, conn net.Conn) (name string) {
	t.Helper()
	check.Must(t, sockets.ControlConn(conn, func(fd int) (err error) {
		name, err = unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION)
		return err
	}))
	return name
}

func TestLossyConnectionChangesItsCongestionControlIfItCan(t *testing.T) {
	defer func(name string) { lossTolerantControl = name }(lossTolerantControl)
	h := nodes(t, 2)
	listen(t, h[0], Checkpoint)
	for name, exists := range map[string]bool{"reno": true, "missing": false} {
		conn, err := h[1].Dial(t.Context(), Checkpoint, h[0].Addr)
		check.Must(t, err)
		defer conn.Close()
		want := congestionControlOf(t, conn)
		if lossTolerantControl = name; exists {
			want = name
		}
		(&lossWatch{intervals: lossyIntervals}).sample(conn)
		if _, err := conn.Write([]byte{1}); err != nil || congestionControlOf(t, conn) != want {
			t.Errorf("got %s and the error %v, want %s", congestionControlOf(t, conn), err, want)
		}
	}
}

func TestLossesAreCountedOnceAndCanBeRevoked(t *testing.T) {
	var w lossWatch
	for i, step := range []struct {
		sent, repeated, needless uint32
		want                     int
	}{
		{100, 1, 0, 1}, {200, 1, 0, 1}, {300, 2, 0, 2}, {400, 2, 1, 1}, {500, 2, 2, 0},
		{2 * lossySegments, 3, 2, 1}, {2*lossySegments + 100, 4, 2, 2}, {3*lossySegments + 1, 4, 2, 0}, {4 * lossySegments, 4, 3, 0},
	} {
		w.isLossy(unix.TCPInfo{Data_segs_out: step.sent, Total_retrans: step.repeated, Dsack_dups: step.needless})
		if w.intervals != step.want {
			t.Errorf("step %d: got %d lossy intervals, want %d", i, w.intervals, step.want)
		}
	}
}

// bulkPair returns both ends of a connection for a service.
func bulkPair(t *testing.T, h []*Endpoint, s Service) (dialed, accepted net.Conn) {
	t.Helper()
	ln := listen(t, h[0], s)
	dialed, err := h[1].Dial(t.Context(), s, h[0].Addr)
	check.Must(t, err)
	t.Cleanup(func() { dialed.Close() })
	accepted, err = ln.Accept()
	check.Must(t, err)
	t.Cleanup(func() { accepted.Close() })
	return dialed, accepted
}

// The watch remembers reno as the usual control, because every kernel has that.
func TestWhenAConnectionReturnsToItsUsualControl(t *testing.T) {
	defer func(name string) { lossTolerantControl = name }(lossTolerantControl)
	lossTolerantControl = "missing"
	conn, _ := bulkPair(t, nodes(t, 2), Checkpoint)
	first := congestionControlOf(t, conn)
	starving := unix.TCPInfo{Notsent_bytes: 1, Rtt: 100_000, Total_retrans: 7}
	for name, c := range map[string]struct {
		watch   *lossWatch
		info    unix.TCPInfo
		returns bool
	}{
		"it starves":              {&lossWatch{usual: "reno"}, starving, true},
		"it has nothing to send":  {&lossWatch{usual: "reno"}, unix.TCPInfo{Rtt: 100_000}, false},
		"its round trip is short": {&lossWatch{usual: "reno", intervals: lossyIntervals}, unix.TCPInfo{Notsent_bytes: 1}, false},
		"it has just returned":    {&lossWatch{usual: "reno", returned: time.Now().Add(time.Hour)}, starving, false},
		"it has never left it":    {&lossWatch{lost: 7}, starving, false},
	} {
		replaceControl(conn, first)
		control, usual, returned := first, c.watch.usual, c.watch.returned
		if c.returns {
			control, usual = "reno", ""
		}
		c.watch.choose(conn, c.info, time.Millisecond)
		if got := congestionControlOf(t, conn); got != control || c.watch.usual != usual || c.watch.returned.After(returned) != c.returns {
			t.Errorf("%s: got %s instead of %q, want %s", name, got, c.watch.usual, control)
		}
	}

	replaceControl(conn, first)
	w := &lossWatch{intervals: lossyIntervals}
	if w.choose(conn, unix.TCPInfo{}, 0); w.usual != first || w.intervals != 0 {
		t.Errorf("got the usual control %q and %d intervals on a lossy link, want %s and a new count", w.usual, w.intervals, first)
	}
}

func TestOnlyBBREstimatesTheRoundTrip(t *testing.T) {
	conn, _ := bulkPair(t, nodes(t, 2), Checkpoint)
	for _, name := range []string{"reno", "bbr"} {
		replaceControl(conn, name)
		if got, control := bbrRoundTrip(conn), congestionControlOf(t, conn); (got > 0) != (control == "bbr") {
			t.Errorf("got an estimate of %v from %s", got, control)
		}
	}
}

func TestOnlyALargeWriteStartsTheWatchForOneInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer here.Close()
		go func() { _, _ = io.Copy(io.Discard, there) }()
		w := &wide{Conn: here}
		for i, step := range []struct {
			size int
			then time.Duration
			want bool
		}{
			{record, 0, false}, {record + 1, lossInterval / 2, true}, {record + 1, lossInterval / 2, false},
			{record + 1, lossInterval - 1, true}, {0, 1, false},
		} {
			_, err := w.Write(make([]byte, step.size))
			check.Must(t, err)
			time.Sleep(step.then)
			if synctest.Wait(); w.losses.busy.Load() != step.want {
				t.Errorf("step %d: got a running watch: %t", i, !step.want)
			}
		}
	})
}

func TestWatchContinuesWhileDataIsUnsent(t *testing.T) {
	conn, _ := bulkPair(t, nodes(t, 2), Checkpoint)
	raw := wideOf(conn).Conn
	go func() { _, _ = raw.Write(make([]byte, 64<<20)) }() // The write blocks until the connection is closed.
	check.Until(t, "the peer takes no more data", func() bool {
		info := sockets.TCPInfo(raw)
		return info.Notsent_bytes > 0 && info.Unacked == 0 && info.Snd_wnd < info.Snd_mss
	})
	defer raw.Close()
	synctest.Test(t, func(t *testing.T) {
		var w lossWatch
		if w.sample(raw); !w.busy.Load() {
			t.Error("the watch has ended")
		}
	})
}

// wideOf returns the layer below TLS.
func wideOf(conn net.Conn) *wide {
	for {
		if w, ok := conn.(*wide); ok {
			return w
		}
		conn = conn.(interface{ NetConn() net.Conn }).NetConn()
	}
}

func TestOnlyBulkServicesReadAhead(t *testing.T) {
	h := nodes(t, 2)
	for s, want := range map[Service]bool{API: false, Raft: false, Checkpoint: true, Move: true, LinkTest: true} {
		if _, accepted := bulkPair(t, h, s); (wideOf(accepted).in != nil) != want {
			t.Errorf("%s: got reading ahead: %t", s, !want)
		}
	}
}
