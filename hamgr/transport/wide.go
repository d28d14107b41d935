package transport

import (
	"bufio"
	"net"
	"sync"
)

const (
	// record is what TLS encrypts at once (RFC 8446, section 5.1).
	record = 16 << 10
	// wideMost is what is read or written by one system call.
	wideMost = 256 << 10
)

// wide is the connection below TLS. TLS reads and writes one record at a time, and a checkpoint has thousands of them: wide takes many
// by one system call.
type wide struct {
	net.Conn
	in         *bufio.Reader // nil: nothing is read ahead
	congestion congestion

	mu   sync.Mutex // guards what follows
	more int        // writers that have more than a record to write
	out  []byte     // not written yet
}

// NetConn is the connection below, for ClosedByPeer.
func (w *wide) NetConn() net.Conn { return w.Conn }

// readAhead is for connections that carry much. Nobody reads at the same time.
func (w *wide) readAhead() { w.in = bufio.NewReaderSize(w.Conn, wideMost) }

func (w *wide) Read(b []byte) (int, error) {
	if w.in == nil {
		return w.Conn.Read(b)
	}
	return w.in.Read(b)
}

func (w *wide) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.out = append(w.out, b...); w.more > 0 && len(w.out) < wideMost {
		return len(b), nil
	}
	return len(b), w.flushLocked()
}

func (w *wide) flushLocked() error {
	out := w.out
	w.out = w.out[:0]
	if len(out) == 0 {
		return nil
	}
	_, err := w.Conn.Write(out)
	return err
}

// together writes by few system calls what write writes.
func (w *wide) together(write func() (int, error)) (int, error) {
	w.mu.Lock()
	w.more++
	w.mu.Unlock()
	n, err := write()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.more--
	if late := w.flushLocked(); err == nil {
		err = late
	}
	return n, err
}
