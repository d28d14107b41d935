package traffic

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// begin starts a server on the loopback device, and returns its address.
func begin(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	l.Close()
	ready, served := make(chan struct{}), make(chan error, 1)
	ctx, stop := context.WithCancel(t.Context())
	go func() { served <- Serve(ctx, address, func() { close(ready) }) }()
	select {
	case <-ready:
	case err := <-served:
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if stop(); check.Receive(t, served, "the server ends") != nil {
			t.Error("the server failed")
		}
	})
	return address
}

// until generates traffic until its counters meet a condition.
func until(t *testing.T, l Load, address string, enough func(Counts) bool) Counts {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	c := l.Run(ctx, address, func(c Counts) {
		if enough(c) {
			stop()
		}
	})
	if !enough(c) {
		t.Fatalf("got the counters %+v, want them to meet the condition", c)
	}
	return c
}

func TestNothingIsLost(t *testing.T) {
	c := until(t, Load{Flows: 20, Life: 2 * time.Second, Again: 200 * time.Millisecond, Seed: 1}, begin(t),
		func(c Counts) bool { return c.Made > 40 })
	if c.Lost() != 0 || c.Open != 0 || c.SlowestMS == 0 {
		t.Errorf("got the counters %+v, want no failure, no open flow and a response time", c)
	}
}

// TestBrokenConnections uses one server that closes connections after their first message, and another that responds
// with zeros.
func TestBrokenConnections(t *testing.T) {
	for name, answer := range map[string]func(net.Conn){
		"ends":   func(c net.Conn) { c.Read(make([]byte, most)) },
		"is mad": func(c net.Conn) { c.Write(make([]byte, most)); io.Copy(io.Discard, c) },
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				go func() { defer c.Close(); answer(c) }()
			}
		}()
		c := until(t, Load{Flows: 1, Life: time.Second, Again: 200 * time.Millisecond, Seed: 1}, l.Addr().String(),
			func(c Counts) bool { return c.Broken > 0 })
		if c.Why == "" {
			t.Errorf("a server that %s: got the counters %+v, want a reason for the failure", name, c)
		}
		l.Close()
	}
}

func TestNobodyThere(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	until(t, Load{Flows: 3, Life: time.Second, Again: 200 * time.Millisecond, Seed: 1}, l.Addr().String(),
		func(c Counts) bool { return c.NotMade > 0 && c.Unanswered > 0 })
}
