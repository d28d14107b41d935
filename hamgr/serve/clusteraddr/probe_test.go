package clusteraddr

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/ethernet"
	"github.com/hamgr/hamgr/test/check"
)

// failingConn accepts all writes, and fails all reads.
type failingConn struct {
	net.PacketConn
	readErr error
}

func (failingConn) WriteTo(b []byte, _ net.Addr) (int, error) { return len(b), nil }
func (failingConn) SetReadDeadline(time.Time) error           { return nil }
func (c failingConn) ReadFrom([]byte) (int, net.Addr, error) {
	return 0, nil, &net.OpError{Op: "read", Err: c.readErr}
}

func TestOnlyATimeoutMeansThatAnAddressIsFree(t *testing.T) {
	mac, addr := net.HardwareAddr{2, 0, 0, 0, 0, 1}, netip.MustParseAddr("192.0.2.1")
	for _, c := range []struct{ read, want error }{{os.ErrDeadlineExceeded, nil}, {unix.ENETDOWN, unix.ENETDOWN}} {
		owner, err := probe(t.Context(), failingConn{readErr: c.read}, mac, addr, nil)
		if owner != "" || !errors.Is(err, c.want) {
			t.Errorf("read fails with %v: got %q, %v; want no owner, %v", c.read, owner, err, c.want)
		}
	}
}

// claimingConn delivers its frames, and then nothing.
type claimingConn struct {
	failingConn
	frames [][]byte
}

func (c *claimingConn) ReadFrom(b []byte) (int, net.Addr, error) {
	if len(c.frames) == 0 {
		return c.failingConn.ReadFrom(b)
	}
	n := copy(b, c.frames[0])
	c.frames = c.frames[1:]
	return n, nil, nil
}

func TestOnlyAnotherHostCanOwnTheAddress(t *testing.T) {
	sender, addr := net.HardwareAddr{2, 0, 0, 0, 0, 2}, netip.MustParseAddr("192.0.2.1")
	for _, c := range []struct {
		claimed netip.Addr
		own     bool
		want    string
	}{{addr, false, sender.String()}, {addr, true, ""}, {addr.Next(), false, ""}} {
		frame, err := ethernet.ARPRequest(sender, c.claimed, addr)
		check.Must(t, err)
		unrelated, err := ethernet.ARPRequest(sender, addr.Prev(), addr)
		check.Must(t, err)
		conn := &claimingConn{failingConn{readErr: os.ErrDeadlineExceeded}, [][]byte{unrelated, frame}}
		owner, err := probe(t.Context(), conn, net.HardwareAddr{2, 0, 0, 0, 0, 1}, addr, func(net.HardwareAddr) bool { return c.own })
		if owner != c.want || err != nil {
			t.Errorf("%+v: got %q and %v", c, owner, err)
		}
	}
}

// floodedConn delivers frames without end, and cancels a context at the first.
type floodedConn struct {
	failingConn
	cancel context.CancelFunc
	reads  int
}

func (c *floodedConn) ReadFrom([]byte) (int, net.Addr, error) {
	c.reads++
	c.cancel()
	if c.reads > 1 {
		return 0, nil, os.ErrDeadlineExceeded
	}
	return 0, nil, nil
}

func TestCancelledProbeReadsNoFurther(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	conn := &floodedConn{cancel: cancel}
	_, err := probe(ctx, conn, net.HardwareAddr{2, 0, 0, 0, 0, 1}, netip.MustParseAddr("192.0.2.1"), nil)
	if conn.reads != 1 || !errors.Is(err, context.Canceled) {
		t.Errorf("got %d reads and %v, want one and a cancellation", conn.reads, err)
	}
}

// unpluggedConn fails all writes.
type unpluggedConn struct{ failingConn }

func (unpluggedConn) WriteTo([]byte, net.Addr) (int, error) { return 0, unix.ENETDOWN }

func TestUnsentProbeProvesNothing(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	conn := unpluggedConn{failingConn{readErr: os.ErrDeadlineExceeded}}
	for ctx, want := range map[context.Context]error{t.Context(): unix.ENETDOWN, ended: context.Canceled} {
		if _, err := probe(ctx, conn, net.HardwareAddr{2, 0, 0, 0, 0, 1}, netip.MustParseAddr("192.0.2.1"), nil); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
