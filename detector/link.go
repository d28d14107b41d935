package detector

import (
	"errors"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/internal/qos"
)

// link is the connected socket to one peer; nil conn: not dialled yet.
type link struct {
	addr string
	conn net.Conn
	idle bool      // see Peer.Idle
	sent time.Time // the last heartbeat on the first path

	knock knock
}

// send says whether the peer's kernel has refused an earlier heartbeat. Linux reports
// that once, in place of sending, so send tries again. Any other failure is
// treated as silence.
func (l *link) send(b []byte, local net.IP) (refused bool) {
	if l.conn == nil {
		dialer := net.Dialer{Timeout: time.Second}
		if local != nil {
			dialer.LocalAddr = &net.UDPAddr{IP: local}
		}
		conn, err := dialer.Dial("udp", l.addr)
		if err != nil {
			return false
		}
		_ = qos.Set(conn, qos.Heartbeat) // Unmarked heartbeats are better than none.
		l.conn = conn
	}
	refused = discardReply(l.conn)
	_, err := l.conn.Write(b)
	if errors.Is(err, syscall.ECONNREFUSED) {
		_, _ = l.conn.Write(b)
		return true
	}
	return refused
}

// relink makes links those to addrs, host:port by name, and keeps what is right.
func relink(links map[string]*link, addrs map[string]string) {
	for name, l := range links {
		if addrs[name] != l.addr {
			l.close()
			delete(links, name)
		}
	}
	for name, addr := range addrs {
		if links[name] == nil {
			links[name] = &link{addr: addr}
		}
	}
}

func (l *link) close() {
	l.knock.close()
	if l.conn != nil {
		l.conn.Close()
		l.conn = nil
	}
}

// lowDescriptors are more than the rest of the process opens.
const lowDescriptors = 512

// openHigh runs open while the low file descriptors are taken, so that the socket gets a high
// one. When a process is killed, the kernel closes its highest descriptors first (fs/file.c,
// close_files, makes a list of them that kernel/task_work.c takes from its end).
//
// The heartbeat socket has to be closed early: from then on the kernel refuses heartbeats, which
// tells the others that only hamgr has ended. The other descriptors may take 100 ms, as each
// packet socket waits for the whole machine (net/packet/af_packet.c, packet_release). For so long
// this host would look dead.
func openHigh[T any](open func() (T, error)) (T, error) {
	var taken []*os.File
	free := func() {
		for _, f := range taken {
			f.Close()
		}
		taken = nil
	}
	defer free()
	for len(taken) < lowDescriptors {
		f, err := os.Open(os.DevNull)
		if err != nil { // this process may not have so many
			free()
			break
		}
		taken = append(taken, f)
	}
	return open()
}
