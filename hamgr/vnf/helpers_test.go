package vnf

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// host is a side in a test, with what it reports.
type host struct {
	*Function
	addr    string
	reports chan Report
}

// newHost makes a side that speaks TLS, as those of hamgr do.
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

// sides is what each of them knows of itself and of the other.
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
	limit = 20 * time.Second       // for what takes milliseconds, on a machine that does much else
	lease = 100 * time.Millisecond // when packets take longer, they are asked for again
)

// wait returns the report of an event. Another one of the same generation that says that something is wrong fails the test.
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

// protect makes one side the master and the other its backup.
func protect(t *testing.T, master, backup *host, generation uint64) {
	t.Helper()
	backup.obey(t, Order{Generation: generation, Role: Backup})
	master.obey(t, Order{Generation: generation, Role: Master, Backup: backup.addr, Lease: lease})
	master.wait(t, generation, Copied)
}

// do ends the test if the backup does not get what the turn has seen.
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
