package nbd

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

func TestRequestThatWasNotSentGetsNoReply(t *testing.T) {
	c := replaying(replyChunk(1, lastChunk, 0))
	c.conn = brokenConn{}
	if err := c.Read(make([]byte, 1), 0); !errors.Is(err, syscall.EPIPE) {
		t.Errorf("got %v, want %v", err, syscall.EPIPE)
	}
}

// recordingConn keeps what is written to it.
type recordingConn struct {
	net.Conn
	sent *bytes.Buffer
}

func (c recordingConn) Write(b []byte) (int, error) { return c.sent.Write(b) }

func TestHeapGrowsByARefusedRead(t *testing.T) {
	var sent bytes.Buffer
	c := replaying(replyChunk(1, lastChunk, chunkError|1, uint32(syscall.EINVAL)), replyChunk(2, lastChunk, 0))
	c.conn, c.size = recordingConn{sent: &sent}, 1<<30
	c.GrowHeap()
	r := sent.Bytes()
	if len(r) != requestSize || be.Uint16(r[6:]) != cmdRead || be.Uint64(r[16:]) < c.size || be.Uint32(r[24:]) <= 4<<20 {
		t.Errorf("got the request %x, want a read of more than 4 MiB beyond the disk", r)
	}
	check.Must(t, c.Read(make([]byte, 1), 0))
}

// The server answers only when it has all requests, and interleaves their chunks in the opposite order.
func TestConcurrentReadsGetTheirOwnReplies(t *testing.T) {
	const reads, failing = 8, 3
	ours, theirs := check.Pipe()
	defer theirs.Close()
	c := &Client{conn: ours, in: bufio.NewReader(ours)}
	go func() {
		var second []byte
		requests := make([]byte, reads*requestSize)
		_, _ = io.ReadFull(theirs, requests) // The reads fail without their replies.
		for _, r := range slices.Backward(slices.Collect(slices.Chunk(requests, requestSize))) {
			cookie, offset := be.Uint64(r[8:]), be.Uint64(r[16:])
			chunk := func(flags, kind uint16, payload []byte) []byte {
				h := be.AppendUint16(be.AppendUint16(be.AppendUint32(nil, chunkMagic), flags), kind)
				return append(be.AppendUint32(be.AppendUint64(h, cookie), uint32(len(payload))), payload...)
			}
			first := chunk(0, chunkData, append(be.AppendUint64(nil, offset+2), byte(offset)+2))
			if offset == 4*failing {
				first = chunk(0, chunkError|1, be.AppendUint32(nil, uint32(syscall.EIO)))
			}
			_, _ = theirs.Write(first)
			second = append(second, chunk(lastChunk, chunkData, append(be.AppendUint64(nil, offset), byte(offset)))...)
		}
		_, _ = theirs.Write(second)
	}()

	var all sync.WaitGroup
	for i := range byte(reads) {
		all.Go(func() {
			got := []byte{9, 9, 9, 9}
			err := c.Read(got, uint64(4*i))
			if want := []byte{4 * i, 0, 4*i + 2, 0}; i != failing && (err != nil || !bytes.Equal(got, want)) {
				t.Errorf("read %d: got %v and %v, want %v", i, got, err, want)
			}
			if i == failing && !errors.Is(err, syscall.EIO) {
				t.Errorf("read %d: got %v, want its I/O error", i, err)
			}
		})
	}
	all.Wait()
}

func simpleReplyTo(cookie uint64) []byte {
	return be.AppendUint64(be.AppendUint32(be.AppendUint32(nil, responseMagic), 0), cookie)
}

func TestMalformedReplyEndsAllReads(t *testing.T) {
	const header, outside = "invalid chunk header", "outside the requested range"
	end := replyChunk(1, lastChunk, 0)
	for name, c := range map[string]struct {
		reply []byte
		want  string
	}{
		"another magic number": {append([]byte{0}, end[1:]...), header},
		"another request":      {replyChunk(7, lastChunk, 0), header},
		"a huge chunk":         {be.AppendUint32(bytes.Clone(end[:16]), maxChunk+1), header},
		"a simple reply":       {simpleReplyTo(1), "invalid reply"},
		"half an offset":       {replyChunk(1, lastChunk, chunkData, 0), outside},
		"data before the read": {replyChunk(1, lastChunk, chunkData, 1<<32-1, 1<<32-8, 9), outside},
		"data beyond its end":  {replyChunk(1, lastChunk, chunkData, 0, 1, 9), outside},
	} {
		client := replaying(c.reply, replyChunk(2, lastChunk, 0))
		for read := range 2 {
			if err := client.Read(make([]byte, 4), 0); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: got %v from read %d, want %q", name, err, read, c.want)
			}
		}
		if len(client.pending) > 0 {
			t.Errorf("%s: got %d pending requests, want none", name, len(client.pending))
		}
	}
}

func TestTruncatedChunkFailsARead(t *testing.T) {
	data := replyChunk(1, lastChunk, chunkData, 0, 0, 9)
	for part, reply := range map[string][]byte{
		"header": data[:18], "offset": data[:24], "data": data[:30], "other payload": replyChunk(1, lastChunk, 0, 9)[:22],
	} {
		if err := replaying(reply).Read(make([]byte, 4), 0); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("got %v for a truncated %s, want %v", err, part, io.ErrUnexpectedEOF)
		}
	}
}

func TestQuestionNeedsAStructuredReply(t *testing.T) {
	var got []uint16
	take := func(kind uint16, _ []byte) error { got = append(got, kind); return syscall.EDOM }
	if err := replaying(simpleReplyTo(1)).ask(request{}, take); err == nil {
		t.Error("got no error for a simple reply, want one")
	}
	err := replaying(replyChunk(1, 0, chunkData, 0, 0, 9), replyChunk(1, lastChunk, chunkStatus)).ask(request{}, take)
	if !errors.Is(err, syscall.EDOM) || !slices.Equal(got, []uint16{chunkData}) {
		t.Errorf("got %v after the chunks %v, want the error of the first", err, got)
	}
}

func TestRequestIsNotAnsweredTwice(t *testing.T) {
	c := replaying(replyChunk(1, lastChunk, 0))
	c.pending = map[uint64]*call{1: {done: true}}
	if _, err := c.receive(); err == nil {
		t.Error("got no error for a second reply, want one")
	}
}

func TestNothingFollowsARequestThatWasNotSent(t *testing.T) {
	c := replaying(replyChunk(2, lastChunk, 0))
	for _, c.conn = range []net.Conn{brokenConn{}, discardingConn{}} {
		if err := c.Write(0, []byte{1}); !errors.Is(err, syscall.EPIPE) {
			t.Errorf("got %v on a %T, want %v", err, c.conn, syscall.EPIPE)
		}
	}
}

// silentServer ends its connection after a second, and counts the reads.
type silentServer struct{ reads atomic.Int32 }

func (s *silentServer) Read([]byte) (int, error) {
	s.reads.Add(1)
	time.Sleep(time.Second)
	return 0, io.EOF
}

func TestOnlyOneCallerReadsTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server silentServer
		c := &Client{conn: discardingConn{}, in: bufio.NewReader(&server)}
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() {
				if err := c.Read(make([]byte, 1), 0); !errors.Is(err, io.EOF) {
					t.Errorf("got %v, want the end of the connection", err)
				}
			})
		}
		if all.Wait(); server.reads.Load() != 1 {
			t.Errorf("got %d reads of the connection, want 1", server.reads.Load())
		}
	})
}
