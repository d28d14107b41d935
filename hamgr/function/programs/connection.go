package programs

import (
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// conn is the connection to a program.
type conn struct {
	io.ReadWriteCloser
	orders chan talk.Host // holds the latest order until it is written
}

// send queues an order without blocking, and replaces one that has not been written yet. The caller holds Functions.mu.
func (c *conn) send(h talk.Host) {
	select {
	case <-c.orders:
	default:
	}
	c.orders <- h
}

// writeOrders writes the queued orders to the program until the connection ends.
func (c *conn) writeOrders() {
	out := json.NewEncoder(c)
	for h := range c.orders {
		if out.Encode(h) != nil {
			return
		}
	}
}

// ErrTwice is returned when a second program for the same function connects on one host.
var ErrTwice = errors.New("a program for this function is already connected")

// ServeFunction reads the status messages of a local program until its connection ends.
func (f *Functions) ServeFunction(name string, c io.ReadWriteCloser) (err error) {
	defer func() {
		f.node.Log.Warn("the program of a network function disconnected", "function", name, "err", err)
	}()
	f.mu.Lock()
	x := f.instance(name)
	if x.conn != nil {
		f.mu.Unlock()
		return ErrTwice
	}
	x.conn = &conn{c, make(chan talk.Host, 1)}
	x.last, x.sent = talk.Function{}, talk.Host{}
	x.greeted = false
	x.justConnected = true
	go x.conn.writeOrders()
	f.mu.Unlock()
	defer f.disconnect(x)
	for in := json.NewDecoder(c); ; {
		var status talk.Function
		if err := in.Decode(&status); err != nil {
			return err
		}
		f.updateStatus(x, status)
	}
}

// updateStatus stores a status message, and wakes Run unless only the statistics have changed.
func (f *Functions) updateStatus(x *instance, status talk.Function) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case !status.Waits:
		x.blockedSince = time.Time{}
	case x.blockedSince.IsZero():
		x.blockedSince = time.Now()
	}
	old, first := x.last, !x.known
	x.last, x.known = status, true
	progressed := status.Generation != old.Generation || status.Event != old.Event || status.Error != old.Error
	switched := status.Serves != old.Serves || status.Peer != old.Peer || status.Waits != old.Waits
	if first || progressed || switched {
		f.wake()
	}
}

func (f *Functions) disconnect(x *instance) {
	f.mu.Lock()
	defer f.mu.Unlock()
	x.conn.Close()
	close(x.conn.orders)
	x.conn, x.disconnectedAt = nil, time.Now()
	f.wake()
}
