package nbd

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
	"golang.org/x/sys/unix"
)

// disk is a target in memory, which refuses what touches the bytes from refuse on.
type disk struct {
	mu      sync.Mutex
	b       []byte
	refuse  uint64 // 0: nothing
	longest int
}

func (d *disk) Write(offset uint64, data []byte) error {
	d.longest = max(d.longest, len(data))
	return d.put(offset, data)
}

func (d *disk) put(offset uint64, data []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.refuse > 0 && offset+uint64(len(data)) > d.refuse {
		return errors.New("refused")
	}
	copy(d.b[offset:], data)
	return nil
}

func (d *disk) Zero(offset, length uint64) error { return d.put(offset, make([]byte, length)) }

// pair is a connected pair of sockets, as a QEMU has one end of it.
func pair(t testing.TB) (ours, theirs *net.UnixConn) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	var conns []*net.UnixConn
	for _, fd := range fds {
		f := os.NewFile(uintptr(fd), "nbd")
		c, err := net.FileConn(f)
		f.Close()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		c.SetDeadline(time.Now().Add(time.Minute))
		conns = append(conns, c.(*net.UnixConn))
	}
	return conns[0], conns[1]
}

// serve gives a client that is past the handshake, and what Serve returns.
func serve(t testing.TB, d *disk) (ours, client *net.UnixConn, ended <-chan error) {
	t.Helper()
	ours, client = pair(t)
	end := make(chan error, 1)
	go func() { end <- Serve(ours, uint64(len(d.b)), d) }()
	send(t, client, append([]byte{0, 0, 0, 3}, option(10, "what QEMU asks, too")...))
	send(t, client, option(optGo, "\x00\x00\x00\x03vda\x00\x01\x00\x03"))
	read(t, client, 18)
	if got := reply(t, client); got != replyUnsupported {
		t.Fatalf("an unknown option: %#x", got)
	}
	if got := []uint32{reply(t, client), reply(t, client), reply(t, client)}; !slices.Equal(got, []uint32{replyInfo, replyInfo, replyAck}) {
		t.Fatalf("GO: %#x", got)
	}
	return ours, client, end
}

func option(number uint32, data string) []byte {
	b := be.AppendUint32(be.AppendUint64(nil, optMagic), number)
	return append(be.AppendUint32(b, uint32(len(data))), data...)
}

func command(kind uint16, cookie, offset uint64, length int, data ...byte) []byte {
	b := be.AppendUint16(be.AppendUint16(be.AppendUint32(nil, requestMagic), 0), kind)
	b = be.AppendUint64(be.AppendUint64(b, cookie), offset)
	return append(be.AppendUint32(b, uint32(length)), data...)
}

func send(t testing.TB, c net.Conn, b []byte) {
	t.Helper()
	if _, err := c.Write(b); err != nil {
		t.Fatal(err)
	}
}

func read(t testing.TB, c net.Conn, n int) []byte {
	t.Helper()
	b := make([]byte, n)
	if _, err := io.ReadFull(c, b); err != nil {
		t.Fatal(err)
	}
	return b
}

func reply(t testing.TB, c net.Conn) uint32 {
	t.Helper()
	h := read(t, c, 20)
	read(t, c, int(be.Uint32(h[16:])))
	return be.Uint32(h[12:])
}

// TestNoFlush: QEMU would ask for a FLUSH while its guest stands still. Nothing relies on it: a write that was answered is the target's already.
func TestNoFlush(t *testing.T) {
	d := &disk{b: make([]byte, 4096)}
	ours, client := pair(t)
	go func() { _ = Serve(ours, uint64(len(d.b)), d) }()
	send(t, client, append([]byte{0, 0, 0, 3}, option(optGo, "\x00\x00\x00\x03vda\x00\x00")...))
	read(t, client, 18)
	info := read(t, client, 20+12)
	if flags := be.Uint16(info[30:]); flags&1 == 0 || flags&(1<<2) != 0 {
		t.Errorf("flags %#x", flags)
	}
	reply(t, client)
	reply(t, client)
	send(t, client, command(cmdWrite, 1, 7, 1, 42))
	read(t, client, 16)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.b[7] != 42 {
		t.Error("a write was answered that the target does not have")
	}
}

// TestServe: each request is answered in its turn, also after one that the target has refused, and in the
// middle of its data.
func TestServe(t *testing.T) {
	d := &disk{b: make([]byte, 5<<20), refuse: 4 << 20}
	_, client, ended := serve(t, d)
	long := bytes.Repeat([]byte{7}, 3<<20)
	requests := []struct {
		name string
		b    []byte
		want unix.Errno
	}{
		{"write", command(cmdWrite, 1, 5, 3, 1, 2, 3), 0},
		{"write of nothing", command(cmdWrite, 2, 5<<20, 0), 0},
		{"long write", command(cmdWrite, 3, 1<<20, len(long), long...), 0},
		{"refused from its second MiB on", command(cmdWrite, 4, 3<<20, 2<<20, long[:2<<20]...), unix.EIO},
		{"flush", command(cmdFlush, 5, 0, 0), 0},
		{"zeroes", command(cmdZeroes, 6, 6, 1), 0},
		{"discard", command(cmdTrim, 7, 1<<20, 1<<20), 0},
		{"refused zeroes", command(cmdZeroes, 8, 4<<20, 1), unix.EIO},
	}
	go func() {
		for _, r := range requests { // without waiting for answers
			client.Write(r.b)
		}
	}()
	for i, r := range requests {
		b := read(t, client, 16)
		if be.Uint32(b) != responseMagic || be.Uint32(b[4:]) != uint32(r.want) || be.Uint64(b[8:]) != uint64(i+1) {
			t.Errorf("%s: %x", r.name, b)
		}
	}
	want := make([]byte, 5<<20)
	want[5], want[7] = 1, 3
	copy(want[2<<20:4<<20], long)
	if !bytes.Equal(d.b, want) || d.longest > MaxWrite {
		t.Errorf("the disk is not what was written; the longest write has %d bytes", d.longest)
	}
	send(t, client, command(cmdDisc, 10, 0, 0))
	if err := check.Receive(t, ended, "the server ends"); err != nil {
		t.Errorf("after DISC: %v", err)
	}
}

// discarding is a disk that refuses all discards and all zeroes, and records which of them it was asked for.
type discarding struct {
	disk
	asked string
}

func (d *discarding) Zero(uint64, uint64) error    { d.asked += "zero "; return unix.EIO }
func (d *discarding) Discard(uint64, uint64) error { d.asked += "discard "; return unix.EIO }

func TestDiscardsAreToldFromZeroes(t *testing.T) {
	target := &discarding{}
	s := &server{to: target}
	for _, r := range []request{{command: cmdTrim, length: 1}, {command: cmdZeroes, length: 1}, {command: cmdTrim}} {
		if failed, err := s.do(r); (failed != 0) != (r.length > 0) || err != nil {
			t.Errorf("got %v and %v for %+v", failed, err, r)
		}
	}
	if want := "discard zero "; target.asked != want {
		t.Errorf("got the calls %q, want %q", target.asked, want)
	}
}

// TestEnds: a client that goes in the middle of something was not done, nor is one that writes nonsense.
func TestEnds(t *testing.T) {
	for name, c := range map[string]struct {
		last []byte
		ok   bool
	}{
		"between two requests":    {nil, true},
		"in a request":            {command(cmdWrite, 1, 0, 4)[:20], false},
		"before its data":         {command(cmdWrite, 1, 0, 4), false},
		"in its data":             {command(cmdWrite, 1, 0, 4, 1, 2), false},
		"beyond the end":          {command(cmdWrite, 1, 4093, 4, 1, 2, 3, 4), false},
		"far beyond the end":      {command(cmdZeroes, 1, 1<<64-1, 2), false},
		"not a request":           {make([]byte, 28), false},
		"longer than it was told": {command(cmdWrite, 1, 0, maxRequest+1), false},
	} {
		_, client, ended := serve(t, &disk{b: make([]byte, 4096)})
		send(t, client, c.last)
		client.Close()
		if err := check.Receive(t, ended, "the server ends"); (err == nil) != c.ok {
			t.Errorf("gone %s: %v", name, err)
		}
	}
}

// TestAlive: the end of the client shows at once, while Serve waits for it and before Serve has read all.
func TestAlive(t *testing.T) {
	ours, client, ended := serve(t, &disk{b: make([]byte, 4096)})
	if err := Alive(ours); err != nil {
		t.Errorf("an idle client: %v", err)
	}
	client.Close()
	if err := Alive(ours); !errors.Is(err, ErrGone) {
		t.Errorf("a client that has gone: %v", err)
	}
	check.Receive(t, ended, "the server ends")
	ours, client = pair(t)
	send(t, client, command(cmdDisc, 1, 0, 0))
	if err := Alive(ours); err != nil {
		t.Errorf("a client that has written: %v", err)
	}
	client.Close()
	if err := Alive(ours); !errors.Is(err, ErrGone) {
		t.Errorf("a client that has gone after it wrote: %v", err)
	}
	ours.Close()
	if err := Alive(ours); err == nil {
		t.Error("a closed connection is alive")
	}
}

// scripted is a client that sends what it was given, and hangs up.
type scripted struct {
	net.Conn
	in *bytes.Reader
}

func (s scripted) Read(p []byte) (int, error)  { return s.in.Read(p) }
func (s scripted) Write(p []byte) (int, error) { return len(p), nil }

// bounds is a target that nothing may be written beyond.
type bounds struct {
	t    *testing.T
	size uint64
}

func (b bounds) Write(offset uint64, data []byte) error { return b.Zero(offset, uint64(len(data))) }
func (b bounds) Zero(offset, length uint64) error {
	if offset > b.size || length > b.size-offset {
		b.t.Errorf("%d bytes at %d of %d", length, offset, b.size)
	}
	return nil
}

// FuzzServe: whatever a client sends, Serve ends, and nothing is written beyond the end of the disk.
func FuzzServe(f *testing.F) {
	start := append([]byte{0, 0, 0, 3}, option(optGo, "\x00\x00\x00\x00\x00\x00")...)
	f.Add(append(start, command(cmdWrite, 1, 0, 3, 1, 2, 3)...))
	f.Add(append(start, command(cmdZeroes, 1, 4000, 96)...))
	f.Add(append([]byte{0, 0, 0, 3}, option(optAbort, "")...))
	f.Fuzz(func(t *testing.T, in []byte) {
		Serve(scripted{in: bytes.NewReader(in)}, 4096, bounds{t, 4096})
	})
}
