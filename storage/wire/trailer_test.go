package wire

import (
	"bytes"
	"io"
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

// trailerCounter counts the writes that consist of an emptyFrame.
type trailerCounter struct {
	net.Conn
	trailers int
}

func (c *trailerCounter) Write(b []byte) (int, error) {
	if bytes.Equal(b, emptyFrame) {
		c.trailers++
	}
	return c.Conn.Write(b)
}

func TestEmptyFrameFollowsAwaitedFramesOnALossyLink(t *testing.T) {
	for name, c := range map[string]struct {
		hello        Hello
		info         unix.TCPInfo
		sent, answer int
	}{
		"a clean link":    {},
		"a late ack":      {info: unix.TCPInfo{Total_retrans: 1, Dsack_dups: 1}},
		"duplicates":      {info: unix.TCPInfo{Total_retrans: 1, Dsack_dups: 9}, sent: 2, answer: 3},
		"a lossy link":    {info: lossyLink, sent: 2, answer: 3},
		"incoming losses": {info: unix.TCPInfo{Rcv_ooopack: 1}, sent: 2, answer: 3},
		"a seed":          {hello: Hello{Seed: true}, info: lossyLink},
		"the last writes": {hello: Hello{Last: true}, info: lossyLink},
	} {
		fakeCounters(t, c.info)
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		check.Must(t, err)
		defer listener.Close()
		here, err := net.Dial("tcp", listener.Addr().String())
		check.Must(t, err)
		defer here.Close()
		there, err := listener.Accept()
		check.Must(t, err)
		defer there.Close()

		primary, backup := &trailerCounter{Conn: here}, &trailerCounter{Conn: there}
		done := make(chan error, 1)
		go func() { done <- commitEpochs(NewReceiver(backup), 2) }()
		s, checkpoint := NewSender(primary), NewCheckpoint()
		_, err = s.Hello(t.Context(), c.hello)
		check.Must(t, err)
		for i, end := range []func() error{
			func() error { return s.Ship(t.Context(), checkpoint) }, func() error { return s.End(t.Context(), checkpoint) },
		} {
			checkpoint.Reset(uint64(i + 1))
			check.Must(t, end())
			if got, err := s.WaitCommit(t.Context()); err != nil || got.Epoch != uint64(i+1) {
				t.Fatalf("%s: got %+v and %v, want epoch %d", name, got, err, i+1)
			}
		}
		check.Must(t, check.Receive(t, done, "the receiver's end"))
		if primary.trailers != c.sent || backup.trailers != c.answer {
			t.Errorf("%s: got %d and %d empty frames, want %d and %d", name, primary.trailers, backup.trailers, c.sent, c.answer)
		}
	}
}

func commitEpochs(r *Receiver, epochs uint64) error {
	_, err := r.Hello()
	if err == nil {
		err = r.Accept(Accepted{})
	}
	for f := (Frame{}); err == nil && (f.Type != TypeEnd || f.Epoch < epochs); {
		if f, err = r.Next(); err == nil && f.Type == TypeEnd {
			err = r.Commit(Committed{Epoch: f.Epoch})
		}
	}
	return err
}

var lossyLink = unix.TCPInfo{Total_retrans: 1}

// fakeCounters gives all connections the same counters until the test ends.
func fakeCounters(t *testing.T, info unix.TCPInfo) {
	before := tcpInfo
	t.Cleanup(func() { tcpInfo = before })
	tcpInfo = func(net.Conn) unix.TCPInfo { return info }
}

// scriptedWrites discards what is written, and fails the write with a certain number.
type scriptedWrites struct {
	net.Conn
	writes, failing int
}

func (c *scriptedWrites) Write(b []byte) (int, error) {
	if c.writes++; c.writes == c.failing {
		return 0, io.ErrClosedPipe
	}
	return len(b), nil
}

func TestEmptyFramesEndWhenNothingWasLostAfterAll(t *testing.T) {
	conn, after := &scriptedWrites{}, trailer{wanted: true}
	for _, info := range []unix.TCPInfo{lossyLink, {Total_retrans: 1, Dsack_dups: 1}} {
		fakeCounters(t, info)
		if check.Must(t, after.send(conn)); conn.writes != 1 {
			t.Errorf("got %d empty frames, want 1", conn.writes)
		}
	}
}

func TestWhichWritesAnEmptyFrameFollows(t *testing.T) {
	fakeCounters(t, lossyLink)
	wanted := trailer{wanted: true}
	for name, c := range map[string]struct {
		awaited         bool
		failing, writes int
		broken          bool
	}{
		"nobody waits":          {false, 0, 1, false},
		"the frame fails":       {true, 1, 1, true},
		"the empty frame fails": {true, 2, 2, true},
	} {
		conn := &scriptedWrites{failing: c.failing}
		w := &writer{conn: conn, trailer: wanted}
		if err := w.send([][]byte{appendFrame(nil, TypeForget, nil)}, c.awaited); (err != nil) != (c.failing == 1) || conn.writes != c.writes || (w.err != nil) != c.broken {
			t.Errorf("%s: got %d writes and the error %v, and %v for the next call", name, conn.writes, err, w.err)
		}
	}

	for kind, failing := range map[Type]int{TypeRefuse: 0, TypeCommit: 1} {
		conn := &scriptedWrites{failing: failing}
		if err := (&Receiver{conn: conn, trailer: wanted}).send(kind, nil); (err != nil) != (failing > 0) || conn.writes != 1 {
			t.Errorf("frame type %d: got %d writes and the error %v, want no empty frame", kind, conn.writes, err)
		}
	}
}
