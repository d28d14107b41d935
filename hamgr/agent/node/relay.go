package node

import (
	"io"
	"net"
	"sync"
)

// duplexConn is a connection that can be half-closed.
type duplexConn interface {
	net.Conn
	CloseWrite() error
}

const relayBufferSize = 256 << 10

// Relay copies the migration stream in both directions until both have ended. An error in one direction also ends the
// other.
func Relay(a, b duplexConn) {
	var both sync.WaitGroup
	forward := func(to, from duplexConn) {
		// Hide ReadFrom and WriteTo, which would copy with a smaller buffer.
		_, err := io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, relayBufferSize))
		if err == nil {
			err = to.CloseWrite()
		}
		if err != nil {
			a.Close()
			b.Close()
		}
	}
	both.Go(func() { forward(a, b) })
	forward(b, a)
	both.Wait()
}
