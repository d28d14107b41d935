package nbd

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestClientWrites(t *testing.T) {
	const size = maxRequest + 4096
	d := &disk{b: bytes.Repeat([]byte{7}, size+2), refuse: size + 1}
	_, conn, _ := serve(t, d)
	c := &Client{conn: conn, in: bufio.NewReader(conn)}

	check.Must(t, c.Zero(1, size-1))
	check.Must(t, c.Write(2, []byte{1, 2}))
	want := append(make([]byte, size), 7, 7)
	want[0], want[2], want[3] = 7, 1, 2
	d.mu.Lock()
	if !bytes.Equal(d.b, want) {
		t.Errorf("got a disk with %x...%x, want %x...%x", d.b[:5], d.b[size-2:], want[:5], want[size-2:])
	}
	d.mu.Unlock()

	for name, err := range map[string]error{"data": c.Write(size, []byte{1, 2}), "zeroes": c.Zero(size, 2)} {
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("got %v for refused %s, want an I/O error", err, name)
		}
	}
}

// replaying returns a client whose server sends these bytes, whatever it is asked.
func replaying(replies ...[]byte) *Client {
	return &Client{conn: discardingConn{}, in: bufio.NewReader(bytes.NewReader(bytes.Join(replies, nil)))}
}

type discardingConn struct{ net.Conn }

func (discardingConn) Write(b []byte) (int, error) { return len(b), nil }

func replyChunk(cookie uint64, flags, kind uint16, words ...uint32) []byte {
	b := be.AppendUint64(be.AppendUint16(be.AppendUint16(be.AppendUint32(nil, chunkMagic), flags), kind), cookie)
	b = be.AppendUint32(b, uint32(4*len(words)))
	for _, word := range words {
		b = be.AppendUint32(b, word)
	}
	return b
}

func TestOnlyAProperReplyConfirmsAWrite(t *testing.T) {
	simple := func(cookie uint64) []byte {
		return be.AppendUint64(be.AppendUint32(be.AppendUint32(nil, responseMagic), 0), cookie)
	}
	for name, c := range map[string]struct {
		reply     []byte
		confirmed bool
	}{
		"simple":           {simple(1), true},
		"structured":       {replyChunk(1, lastChunk, 0), true},
		"structured error": {replyChunk(1, lastChunk, chunkError, uint32(syscall.ENOSPC)), false},
		"another request":  {simple(2), false},
		"truncated":        {simple(1)[:15], false},
		"none":             {nil, false},
	} {
		if err := replaying(c.reply).Write(0, []byte{1}); (err == nil) != c.confirmed {
			t.Errorf("%s: got %v, want confirmed = %v", name, err, c.confirmed)
		}
	}
}

type brokenConn struct{ net.Conn }

func (brokenConn) Write([]byte) (int, error) { return 0, syscall.EPIPE }

func TestWriteReportsHowItsConnectionHasFailed(t *testing.T) {
	unsent := replaying(replyChunk(1, lastChunk, 0))
	unsent.conn = brokenConn{}
	for want, c := range map[error]*Client{
		syscall.EPIPE:       unsent,
		io.EOF:              replaying(),
		io.ErrUnexpectedEOF: replaying(be.AppendUint32(nil, responseMagic)),
	} {
		if err := c.Write(0, []byte{1}); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
