package input

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
)

const (
	portsPerNIC  = 3        // the primary uses the first of these port numbers that is free on its side
	socketBuffer = 16 << 20 // receive buffer, in bytes

	// batch is the number of packets that a reader reads while it holds the lock, which delays Forget.
	batch = 64
	// drainLimit ends a drain when packets arrive faster than they can be read.
	drainLimit = 1 << 20
)

// recording holds the packets that the backup host has recorded for one NIC. Each socket and file has a goroutine that
// reads from it until it is closed.
type recording struct {
	sockets   []*net.UDPConn // receive the primary's copies through the tunnel
	listeners []*os.File     // receive frames that the standby's bridge floods
	budget    *budget        // limits the multicast that the listeners receive
	standbyTap
	readers sync.WaitGroup

	mu       sync.Mutex // guards the fields below; held while one batch is read
	buf      []byte
	copies   *packetLog        // from the tunnel, by the primary's sequence numbers
	flooded  *packetLog        // from the listeners, in order of arrival
	live     *packetLog        // held at the standby's tap, in order of arrival
	atForget uint64            // flooded.newest at the last Forget
	ended    closedConnections // as seen in the copies
	invalid  uint64            // counts datagrams that are not in the tunnel's format
}

// standbyTap is the tap of a guest that is about to be restored. A filter redirects live traffic to a holding TAP,
// where it queues until the replay is over. A packet socket injects the replayed packets past that filter.
type standbyTap struct {
	tap     *hook.Tap // nil before PrepareTaps
	hold    *os.File  // nil before PrepareTaps; the TAP exists until it is closed
	program struct {
		Hold *ebpf.Program `ebpf:"input_hold"`
	}
	send        int          // packet socket that bypasses all filters, or -1
	filtered    int          // packet socket that passes through the filters, or -1
	held        bool         // the filter is attached
	teachBridge func() error // tells the bridge that the guest is on this tap; nil without listeners
}

// record starts reading the tunnel sockets. It first discards what is queued, which cannot belong to this session.
func (n *recording) record() {
	for _, s := range n.sockets {
		// drain fails only for a closed socket, which has nothing queued.
		_ = drain(s, func(fd, limit int) bool { return readPackets(fd, limit, n.buf, func([]byte) {}) })
		n.readers.Go(func() { readAll(s, n.readCopies) })
	}
}

// readCopies reads up to limit datagrams from the tunnel, and reports whether there may be more.
func (n *recording) readCopies(fd, limit int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return readPackets(fd, limit, n.buf, n.addCopy)
}

func (n *recording) addCopy(datagram []byte) {
	low, frame, err := parse(datagram)
	number, ok := unwrap(n.copies.newest, low)
	if err != nil || !ok {
		n.invalid++
		return
	}
	n.ended.observe(frame)
	n.copies.put(number, noOffload[:], frame)
}

// noOffload is the vnet header of a frame that needs neither a checksum nor segmentation.
var noOffload [vnetSize]byte

func (n *recording) readFlooded(fd, limit int) bool { return n.readUnnumbered(fd, limit, n.flooded) }

func (n *recording) readLive(fd, limit int) bool { return n.readUnnumbered(fd, limit, n.live) }

func (n *recording) readUnnumbered(fd, limit int, log *packetLog) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return readPackets(fd, limit, n.buf, func(packet []byte) { log.put(log.newest+1, packet) })
}

// forget drops the copies up to the sequence number taken, which the checkpoint contains. It also drops the frames that
// were flooded before the previous call: the primary has been alive since, so it received them too.
func (n *recording) forget(taken uint64) {
	for _, s := range n.sockets {
		_ = drain(s, n.readCopies) // so that queued copies are not counted as missing
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.copies.forget(taken)
	n.flooded.forget(n.atForget)
	n.atForget = n.flooded.newest
}

// setLimit changes how many bytes each log keeps, from its next packet on.
func (n *recording) setLimit(bytes int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.copies.maxBytes, n.flooded.maxBytes, n.live.maxBytes = bytes, bytes, bytes
}

// take empties the logs and returns the packets to replay: first the copies, then the newer packets held at the tap.
func (n *recording) take() (copies, newer []packet, err error) {
	err = hook.Each(n.sockets, func(s *net.UDPConn) error { return drain(s, n.readCopies) })
	if n.hold != nil {
		err = errors.Join(err, drain(n.hold, n.readLive))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.copies.take(), n.live.take(), err
}

// close releases the live traffic and stops the readers.
func (n *recording) close() error {
	err := errors.Join(n.release(), n.program.Hold.Close())
	for _, fd := range []int{n.send, n.filtered} {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
	for _, s := range n.sockets {
		s.Close()
	}
	for _, f := range append(n.listeners, n.hold) {
		f.Close() // Close accepts a nil file
	}
	n.readers.Wait()
	if err != nil {
		return fmt.Errorf("input handler: %w", err)
	}
	return nil
}
