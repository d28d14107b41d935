package annex

import (
	"net"
	"sync"
)

// gate is a connection whose data can be held back.
type gate struct {
	net.Conn
	mu     sync.Mutex
	closed bool
	kept   []byte
}

func (g *gate) shut() { g.mu.Lock(); defer g.mu.Unlock(); g.closed = true }

func (g *gate) open() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	kept := g.kept
	g.closed, g.kept = false, nil
	_, err := g.Conn.Write(kept)
	return err
}

func (g *gate) Write(b []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		g.kept = append(g.kept, b...)
		return len(b), nil
	}
	return g.Conn.Write(b)
}
