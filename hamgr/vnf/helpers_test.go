package vnf

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// host is one instance of a function, with its reports.
type host struct {
	*Function
	addr    string
	reports chan Report
}

// newHost returns an instance that uses TLS, as hamgr's instances do.
func newHost(t *testing.T, state any, c Config) *host {
	t.Helper()
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	ln := sides().listener(tcp)
	h := &host{addr: ln.Addr().String(), reports: make(chan Report, 100)}
	c.Listener, c.Report = ln, func(r Report) { h.reports <- r }
	if c.Dial == nil {
		c.Dial = dialTLS
	}
	h.Function = New(state, c)
	t.Cleanup(h.Close)
	return h
}

// sides holds what each instance knows about itself and its peer.
var sides = sync.OnceValue(func() *peerTLS {
	p, err := newPeerTLS()
	if err != nil {
		panic(err)
	}
	p.setPeer(p.own)
	return p
})

func dialTLS(ctx context.Context, network, addr string) (net.Conn, error) {
	return sides().dial(ctx, network, addr)
}

const (
	limit = 20 * time.Second       // generous, because the machine may be busy
	lease = 100 * time.Millisecond // packets that take longer are requested again
)

// wait returns the report of an event. It fails the test if the same generation reports an error first.
func (h *host) wait(t *testing.T, generation uint64, e Event) Report {
	t.Helper()
	for {
		select {
		case r := <-h.reports:
			switch {
			case r.Generation != generation:
			case r.Event == e:
				return r
			case r.Event != Serving && r.Event != Copied:
				t.Fatalf("got %+v, want the event %q", r, e)
			}
		case <-time.After(limit):
			t.Fatalf("got no report, want the event %q", e)
		}
	}
}

func (h *host) obey(t *testing.T, o Order) {
	t.Helper()
	must(t, h.Obey(o))
}

// protect makes one instance the master, and the other its backup.
func protect(t *testing.T, master, backup *host, generation uint64) {
	t.Helper()
	backup.obey(t, Order{Generation: generation, Role: Backup})
	master.obey(t, Order{Generation: generation, Role: Master, Backup: backup.addr, Lease: lease})
	master.wait(t, generation, Copied)
}

// do runs a turn, and fails the test unless the backup acknowledges it.
func (h *host) do(t *testing.T, do func(t Turn)) {
	t.Helper()
	over := make(chan error, 1)
	go func() { over <- h.Do(do) }()
	select {
	case err := <-over:
		must(t, err)
	case <-time.After(limit):
		h.Close()
		t.Fatalf("the backup does not get a turn: %v", check.Receive(t, over, "the end of the turn"))
	}
}
