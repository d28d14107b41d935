package vnf

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// echo records each sender once, and changes nothing afterwards.
type echo struct{ known Table[byte, bool] }

func (e *echo) Packet(t Turn, p []byte) {
	if _, ok := e.known.Get(t, p[0]); !ok {
		e.known.Put(t, p[0], true)
	}
	t.Send(p)
}

// wire is a connection that can be cut without notifying either end.
type wire struct {
	net.Conn
	cut atomic.Bool
}

func (w *wire) dial(ctx context.Context, network, addr string) (c net.Conn, err error) {
	if w.Conn, err = new(net.Dialer).DialContext(ctx, network, addr); err != nil {
		return nil, err
	}
	return tls.Client(w, sides().config), nil
}

func (w *wire) Write(p []byte) (int, error) {
	if w.cut.Load() {
		return len(p), nil
	}
	return w.Conn.Write(p)
}

func (w *wire) Read(p []byte) (int, error) {
	for {
		n, err := w.Conn.Read(p)
		if !w.cut.Load() || errors.Is(err, net.ErrClosed) {
			return n, err
		}
		time.Sleep(time.Millisecond) // nothing arrives any more, not even EOF
	}
}

// cutOff returns a master that has lost the connection to its backup, and the master's output. Both sides know one
// sender.
func cutOff(t *testing.T, lease time.Duration, state *echo) (master, backup *host, sent *answers) {
	w := new(wire)
	sent = new(answers)
	master = newHost(t, state, Config{Out: sent, Dial: w.dial})
	backup = newHost(t, &echo{}, Config{})
	backup.obey(t, Order{Generation: 1, Role: Backup})
	master.obey(t, Order{Generation: 1, Role: Master, Backup: backup.addr, Lease: lease})
	master.wait(t, 1, Copied)
	master.Handle([]byte{1})
	sent.wait(t, 1)
	w.cut.Store(true)
	return master, backup, sent
}

func (a *answers) wait(t *testing.T, n int) {
	t.Helper()
	for end := time.Now().Add(limit); a.number() < n; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("got %d replies, want %d", a.number(), n)
		}
	}
}

// TestCutOff partitions two running hosts. The old master keeps receiving packets that change nothing. It may answer
// them only until the backup takes over.
func TestCutOff(t *testing.T) {
	for name, lease := range map[string]func(*host){
		"with a lease": func(*host) {},
		"without a lease": func(master *host) {
			master.out.reset(master.Stats().Records, forever)
		}, // the test must detect this mistake
	} {
		t.Run(name, func(t *testing.T) {
			master, backup, sent := cutOff(t, 50*time.Millisecond, &echo{})
			lease(master)
			backup.obey(t, Order{Generation: 2, Role: Master})
			backup.wait(t, 2, Serving)
			before := sent.number()
			for range 10 {
				master.Handle([]byte{1})
			}
			if silent := sent.number() == before; silent != (name == "with a lease") {
				t.Errorf("the old master has sent %d packets although the new one serves", sent.number()-before)
			}
		})
	}
}

// TestHeld checks that a master without its backup answers only from replicated state, until its lease expires, and
// limits the output that it holds. Once it may run alone, it sends all held output.
func TestHeld(t *testing.T) {
	master, _, sent := cutOff(t, time.Hour, &echo{})
	if master.Handle([]byte{1}); sent.number() != 2 {
		t.Error("an answer has waited, although it depends on nothing new")
	}
	const packets = maxHeld + 10_000
	for range packets {
		master.Handle([]byte{2})
	}
	if sent.number() != 2 {
		t.Error("an answer has left before the backup knew of it")
	}
	if err := master.Do(func(Turn) {}); !errors.Is(err, ErrBusy) {
		t.Error(err)
	}
	s := master.Stats()
	if s.Held != maxHeld+1 || s.Dropped != packets-maxHeld {
		t.Errorf("got %+v, want %d held and %d dropped packets", s, maxHeld+1, packets-maxHeld)
	}
	master.obey(t, Order{Generation: 2, Role: Master})
	sent.wait(t, 2+s.Held)
}

// TestDone checks that a change completes only after the backup has acknowledged it.
func TestDone(t *testing.T) {
	var state echo
	master, _, _ := cutOff(t, time.Hour, &state)
	done := make(chan error, 1)
	go func() { done <- master.Do(func(t Turn) { state.known.Put(t, 3, true) }) }()
	select {
	case err := <-done:
		t.Errorf("a change is called done before the backup knows of it: %v", err)
	case <-time.After(50 * time.Millisecond):
	}
}

// TestFenced checks that a master stops immediately when it learns of a newer one.
func TestFenced(t *testing.T) {
	var state counter
	master, backup := newHost(t, &state, Config{}), newHost(t, &counter{}, Config{})
	protect(t, master, backup, 3)
	master.Handle([]byte{1})
	state.all(t, master)
	for _, late := range []Order{
		{Generation: 2, Role: Master}, {Generation: 3, Role: Master}, {Generation: 4, Role: "king"},
	} {
		if backup.Obey(late) == nil {
			t.Errorf("the backup accepted the outdated order %+v, want an error", late)
		}
	}

	backup.obey(t, Order{Generation: 4, Role: Master, Backup: master.addr, Lease: lease})
	if r := master.wait(t, 3, Fenced); !strings.Contains(r.Err.Error(), "generation is 4") {
		t.Errorf("got %v, want an error that names generation 4", r.Err)
	}
	if err := master.Do(func(Turn) {}); !errors.Is(err, ErrNotServing) {
		t.Error(err)
	}
	if len(state.counts.entries) != 1 {
		t.Error("its entries are gone, although nobody has told it to become a backup")
	}
	master.obey(t, Order{Generation: 4, Role: Backup})
	backup.wait(t, 4, Copied)
}
