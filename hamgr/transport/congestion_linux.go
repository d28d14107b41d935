package transport

import (
	"net"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/sockets"
)

const (
	// lossInterval is how often the counters of a connection are read while it has data to deliver.
	lossInterval = 25 * time.Millisecond
	// A link is lossy after lossyIntervals intervals with a random loss, within lossySegments packets.
	lossyIntervals, lossySegments = 3, 100_000
	// smallWindow is the congestion window, in packets, below which BBR has nothing to lose.
	smallWindow = 64
	// BBR starves once the round trip exceeds three times its estimate by starvingDelay.
	starvingDelay = 25 * time.Millisecond
	// A connection leaves BBR at most once in this time, which BBR needs to correct its estimate on a lossy link.
	returnInterval = 30 * time.Second
)

// lossTolerantControl is a congestion control that ignores losses. Tests replace it.
var lossTolerantControl = "bbr"

// lossWatch switches a connection to BBR once its link loses packets at random.
//
// Linux's default, CUBIC, mistakes each loss for congestion, and fills only a twentieth of a gigabit link with 10 ms
// and 0.1% loss. BBR fills that link, but is no better default. If other traffic fills a deep queue, BBR starves for
// ten seconds, and in a shallow one it crowds that traffic out. So the connection also returns to its default when
// BBR starves.
//
// The zero value is ready to use. A kernel without the module tcp_bbr keeps its default.
type lossWatch struct {
	busy atomic.Bool // the watch is running; whoever sets it owns the other fields

	lost      uint32 // packets so far
	intervals int    // with a random loss
	first     uint32 // the packets that had been sent in the first of those

	usual    string    // the connection's own congestion control; empty unless it was replaced
	returned time.Time // when it was last restored
}

// follow watches a connection until it has delivered the data that is about to be written.
func (w *lossWatch) follow(conn net.Conn) {
	if w.busy.CompareAndSwap(false, true) {
		time.AfterFunc(lossInterval, func() { w.sample(conn) })
	}
}

func (w *lossWatch) sample(conn net.Conn) {
	info := sockets.TCPInfo(conn)
	w.choose(conn, info, bbrRoundTrip(conn))
	if w.busy.Store(false); info.Notsent_bytes > 0 {
		w.follow(conn)
	}
}

// choose changes the congestion control if a sample calls for that. estimate is the result of bbrRoundTrip.
func (w *lossWatch) choose(conn net.Conn, info unix.TCPInfo, estimate time.Duration) {
	switch {
	case w.usual == "" && w.isLossy(info):
		w.usual, w.intervals = replaceControl(conn, lossTolerantControl), 0
	case w.usual != "" && info.Notsent_bytes > 0 && time.Since(w.returned) > returnInterval && starves(info, estimate):
		replaceControl(conn, w.usual)
		w.usual, w.returned, w.lost = "", time.Now(), lostPackets(info)
	}
}

// isLossy takes a sample. A loss is random if no queue has preceded it, or if losses keep the window small anyway.
func (w *lossWatch) isLossy(info unix.TCPInfo) bool {
	const slackMicroseconds = 1000
	lost := lostPackets(info)
	queued := info.Rtt > info.Min_rtt*3/2+slackMicroseconds
	if info.Data_segs_out-w.first > lossySegments {
		w.intervals = 0
	}
	if lost > w.lost && (!queued || info.Snd_ssthresh < smallWindow) {
		if w.intervals++; w.intervals == 1 {
			w.first = info.Data_segs_out
		}
	} else if lost < w.lost && w.intervals > 0 {
		w.intervals--
	}
	w.lost = lost
	return w.intervals >= lossyIntervals
}

// lostPackets leaves out the repetitions that the peer has reported as needless.
func lostPackets(info unix.TCPInfo) uint32 {
	return info.Total_retrans - min(info.Dsack_dups, info.Total_retrans)
}

// starves reports whether BBR's window, which it derives from an estimate of the round trip, is far too small.
func starves(info unix.TCPInfo, estimate time.Duration) bool {
	return estimate > 0 && time.Duration(info.Rtt)*time.Microsecond > 3*estimate+starvingDelay
}

// bbrRoundTrip returns BBR's estimate, or 0 for a connection that does not use BBR.
func bbrRoundTrip(conn net.Conn) (estimate time.Duration) {
	_ = sockets.ControlConn(conn, func(fd int) error {
		info, err := unix.GetsockoptTCPCCBBRInfo(fd, unix.IPPROTO_TCP, unix.TCP_CC_INFO)
		if err == nil {
			estimate = time.Duration(info.Min_rtt) * time.Microsecond
		}
		return err
	})
	return estimate
}

// replaceControl sets the congestion control of a connection if the kernel has it, and returns the previous one.
func replaceControl(conn net.Conn, name string) (previous string) {
	_ = sockets.ControlConn(conn, func(fd int) (err error) {
		if previous, err = unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION); err != nil {
			return err
		}
		return unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, name)
	})
	return previous
}
