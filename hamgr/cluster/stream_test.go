package cluster

import (
	"bytes"
	"errors"
	"io"
	"math"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// slowLink is a raft.StreamLayer that connects a transport to itself. It carries 1 MiB each second. Like a socket, it
// accepts some MiB ahead of that.
type slowLink struct {
	accepted chan net.Conn
	closed   chan struct{}
	carries  int64 // how many bytes arrive before the peer dies
}

const socketBuffer = 2 << 20

func (l slowLink) Addr() net.Addr { return peerAddress("h1") }
func (l slowLink) Close() error   { close(l.closed); return nil }

func (l slowLink) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	near, far := net.Pipe()
	const piece = 64 << 10
	buffer := make(chan []byte, socketBuffer/piece)
	go func() {
		defer close(buffer)
		for {
			p := make([]byte, piece)
			n, err := far.Read(p)
			if err != nil {
				return
			}
			select {
			case buffer <- p[:n]:
			case <-l.closed:
				return
			}
		}
	}()
	l.accepted <- &slowReader{Conn: far, buffer: buffer, left: l.carries}
	return &conn{Conn: near, forget: func() bool { return true }}, nil
}

func (l slowLink) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

type slowReader struct {
	net.Conn
	buffer <-chan []byte
	rest   []byte
	left   int64
}

func (c *slowReader) Read(p []byte) (int, error) {
	if c.left <= 0 {
		time.Sleep(time.Hour)
		return 0, io.EOF
	}
	if len(c.rest) == 0 {
		if c.rest = <-c.buffer; c.rest == nil {
			return 0, io.EOF
		}
	}
	n := copy(p, c.rest)
	c.rest, c.left = c.rest[n:], c.left-int64(n)
	time.Sleep(time.Duration(n) * time.Second >> 20)
	return n, nil
}

// overSlowLink runs a test with a transport whose requests have a timeout of one second.
func overSlowLink(t *testing.T, carries int64, test func(*testing.T, *raft.NetworkTransport)) {
	synctest.Test(t, func(t *testing.T) {
		link := slowLink{make(chan net.Conn, 1), make(chan struct{}), carries}
		transport := raft.NewNetworkTransport(link, 0, time.Second, io.Discard)
		defer time.Sleep(2 * time.Hour) // The reader ends meanwhile.
		defer transport.Close()
		go func() {
			select {
			case rpc := <-transport.Consumer():
				if rpc.Reader != nil {
					_, _ = io.Copy(io.Discard, rpc.Reader)
				}
				rpc.Respond(struct{}{}, nil)
			case <-link.closed:
			}
		}()
		test(t, transport)
	})
}

func sendEntry(transport *raft.NetworkTransport, size int) error {
	request := &raft.AppendEntriesRequest{Entries: []*raft.Log{{Data: make([]byte, size)}}}
	return transport.AppendEntries("h2", "h2", request, &raft.AppendEntriesResponse{})
}

// Raft encodes a request through two buffers, so its connection never sees more than 256 KiB at once.
func TestLargeEntryCrossesASlowLink(t *testing.T) {
	for _, size := range []int{512 << 10, socketBuffer, 4 << 20} {
		overSlowLink(t, math.MaxInt64, func(t *testing.T, transport *raft.NetworkTransport) {
			if err := sendEntry(transport, size); err != nil {
				t.Errorf("%d KiB: got %v, want the entry to arrive", size>>10, err)
			}
		})
	}
}

func TestLargeSnapshotCrossesASlowLink(t *testing.T) {
	const size = 8 << 20
	overSlowLink(t, math.MaxInt64, func(t *testing.T, transport *raft.NetworkTransport) {
		request, data := &raft.InstallSnapshotRequest{Size: size}, bytes.NewReader(make([]byte, size))
		if err := transport.InstallSnapshot("h2", "h2", request, &raft.InstallSnapshotResponse{}, data); err != nil {
			t.Errorf("got %v, want the snapshot to arrive", err)
		}
	})
}

func TestDeadPeerIsNoticedWhateverTheSizeOfTheEntry(t *testing.T) {
	for size, limit := range map[int]time.Duration{100: 1010 * time.Millisecond, 64 << 20: 11 * time.Second} {
		overSlowLink(t, 0, func(t *testing.T, transport *raft.NetworkTransport) {
			began := time.Now()
			if err := sendEntry(transport, size); err == nil || time.Since(began) > limit {
				t.Errorf("%d bytes: got %v after %v, want a timeout within %v", size, err, time.Since(began), limit)
			}
		})
	}
}

// deadlineRefuser is a connection that accepts all data, but no deadline.
type deadlineRefuser struct{ net.Conn }

func (deadlineRefuser) SetDeadline(time.Time) error { return errors.ErrUnsupported }
func (deadlineRefuser) Write(p []byte) (int, error) { return len(p), nil }

func TestWriteExtendsOnlyADeadlineThatIsSet(t *testing.T) {
	for deadline, want := range map[time.Time]error{{}: nil, time.Unix(1e9, 0): errors.ErrUnsupported} {
		c := &conn{Conn: deadlineRefuser{}, deadline: deadline}
		if _, err := c.Write([]byte{1}); !errors.Is(err, want) {
			t.Errorf("%v: got %v, want %v", deadline, err, want)
		}
	}
}
