package vnf

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// refused checks that both sides report the same reason.
func refused(t *testing.T, master, backup *host, generation uint64, reasons ...string) {
	t.Helper()
	for _, h := range []*host{master, backup} {
		r := h.wait(t, generation, Refused)
		for _, reason := range reasons {
			if !strings.Contains(r.Err.Error(), reason) {
				t.Errorf("got %q, want %q in it", r.Err, reason)
			}
		}
	}
}

// TestReplayRefused checks that a non-deterministic handler is detected at its first packet, and that the reply is held
// until the next order.
func TestReplayRefused(t *testing.T) {
	var sent answers
	master := newHost(t, &counter{}, Config{Mode: Replay, Out: &sent})
	backup := newHost(t, &counter{mistake: func() {}}, Config{Mode: Replay})
	protect(t, master, backup, 1)
	master.Handle([]byte{7})
	refused(t, master, backup, 1, "table counts, key 7: 2", "vnf.Check")
	if sent.number() != 0 {
		t.Error("an answer has left that the backup cannot repeat")
	}
	master.obey(t, Order{Generation: 2, Role: Master})
	sent.wait(t, 1)
}

// TestRoom checks that a backup reports a lack of memory, both during the initial copy and afterwards.
func TestRoom(t *testing.T) {
	var state struct{ names Table[int, string] }
	master := newHost(t, &state, Config{})
	backup := newHost(t, &struct{ names Table[int, string] }{}, Config{Room: 100_000})
	protect(t, master, backup, 1)
	fill := func(t Turn) {
		for i := range 100 {
			state.names.Put(t, i, strings.Repeat("x", 1000))
		}
	}
	over := make(chan error)
	go func() { over <- master.Do(fill) }()
	refused(t, master, backup, 1, "limited to 100000")
	backup.obey(t, Order{Generation: 2, Role: Backup})
	master.obey(t, Order{Generation: 2, Role: Master, Backup: backup.addr})
	if err := check.Receive(t, over, "the master's turn ends"); err != nil {
		t.Error(err)
	}
	refused(t, master, backup, 2, "limited to 100000")
	master.do(t, fill) // no other host could take over, so the master continues
}

type lease1 struct{ Port uint16 }

type lease2 struct {
	Port uint16
	Name string
}

// TestVersions checks that one version of a handler never replays the packets of another.
func TestVersions(t *testing.T) {
	var here, there counter
	there.mistake = func() {}
	master, backup := newHost(t, &here, Config{Mode: Replay, Version: "1"}), newHost(t, &there,
		Config{Mode: Replay, Version: "2"})
	protect(t, master, backup, 1)
	master.Handle([]byte{7})
	here.all(t, master)
	backup.obey(t, Order{Generation: 2, Role: Master})
	backup.wait(t, 2, Serving)
	if got := there.all(t, backup)[7]; got != 1 {
		t.Errorf("got %d on the backup, want 1", got)
	}
}

// silent connects to a backup that never responds.
func silent(context.Context, string, string) (net.Conn, error) {
	here, there := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, there) }()
	return here, nil
}

// TestSlowCopy checks that a backup does not slow the master down before its copy is complete.
func TestSlowCopy(t *testing.T) {
	var state struct{ texts Table[int, []byte] }
	master := newHost(t, &state, Config{Dial: silent})
	master.obey(t, Order{Generation: 1, Role: Master, Backup: "somewhere"})
	for end := time.Now().Add(limit); master.Stats().Records == 0 &&
		time.Now().Before(end); time.Sleep(time.Millisecond) {
	}
	for range 3 {
		master.do(t, func(t Turn) {
			for i := range 9 {
				state.texts.Put(t, i, make([]byte, maxText))
			}
		})
	}
	if r := master.wait(t, 1, Lost); !strings.Contains(r.Err.Error(), "too slow") {
		t.Errorf("got %v, want an error that the backup is too slow", r.Err)
	}
}

// TestHangs checks that a hung handler and an unresponsive backup are both reported.
func TestHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports := make(chan Report, 10)
		f := New(&counter{mistake: func() { time.Sleep(time.Minute) }}, Config{
			Report: func(r Report) { reports <- r },
			Dial:   silent,
		})
		defer f.Close()
		must(t, f.Obey(Order{Generation: 1, Role: Master, Backup: "somewhere"}))
		for _, want := range []Report{{Event: Serving}, {Event: Lost}, {Event: Hangs}} {
			if want.Event == Hangs {
				go f.Handle([]byte{1})
			}
			if r := check.Receive(t, reports, "a report"); r.Event != want.Event {
				t.Errorf("%+v instead of %q", r, want.Event)
			}
		}
		time.Sleep(time.Minute)
	})
}

// TestHeir checks that a restarted program, which has lost its state, does not serve clients as if it still had that
// state.
func TestHeir(t *testing.T) {
	master, backup := newHost(t, &counter{}, Config{}), newHost(t, &counter{}, Config{})
	protect(t, master, backup, 1)
	backup.obey(t, Order{Generation: 2, Role: Master, Heir: true})
	backup.wait(t, 2, Serving)

	restarted := newHost(t, &counter{}, Config{})
	restarted.obey(t, Order{Generation: 1, Role: Backup})
	if err := restarted.Obey(Order{Generation: 2, Role: Master, Heir: true}); err == nil {
		t.Error("it serves without the entries of the master before")
	}
	restarted.obey(t, Order{Generation: 3, Role: Master, Empty: true})
	restarted.wait(t, 3, Serving)
}
