package traffic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"
)

// Dial is like net.Dial, but its connections send nothing while the client is idle.
func Dial(network, address string) (net.Conn, error) {
	d := net.Dialer{Timeout: patience, KeepAlive: -1}
	return d.Dial(network, address)
}

// flow runs one flow for its duration, or until it fails.
func (t *talker) flow(ctx context.Context, k kind, random *rand.Rand) {
	life := time.Duration((k.least + (k.most-k.least)*random.Float64()) * float64(t.Life))
	dial := t.Dial
	if dial == nil {
		dial = Dial
	}
	conn, err := dial(k.network, t.address)
	if err != nil {
		t.count(func(c *Counts) { c.NotMade++; c.Why = err.Error() })
		return
	}
	defer conn.Close()
	t.count(func(c *Counts) { c.Made++; c.Open++ })
	defer t.count(func(c *Counts) { c.Open-- })
	ask := t.ask
	if k.network == "udp" {
		ask = t.send
	}
	every := k.every
	if every == 0 {
		every = life
	}
	for end, first := time.Now().Add(life), true; ; first = false {
		last := ctx.Err() != nil || !time.Now().Before(end)
		if !ask(conn, message(random, first)) || last {
			return
		}
		rest(ctx, every)
	}
}

// message returns a message of random length and content. Its first byte is 0 unless it starts a flow, so a firewall
// can tell whether it should know a datagram's flow.
func message(random *rand.Rand, first bool) []byte {
	b := make([]byte, 16+random.IntN(most-16))
	for i := range b {
		b[i] = byte(random.Uint32())
	}
	b[0] = 0
	if first {
		b[0] = 1
	}
	return b
}

// countFailure counts a flow's failure.
func (t *talker) countFailure(conn net.Conn, err error, count *int) {
	if err == nil || t.Excused != nil && t.Excused(conn.LocalAddr()) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	*count++
	t.counts.Why = fmt.Sprintf("%s %s: %v", conn.LocalAddr().Network(), conn.LocalAddr(), err)
}

// ask sends a message on a connection, and reports whether it was echoed.
func (t *talker) ask(conn net.Conn, sent []byte) bool {
	got, from := make([]byte, most), time.Now()
	conn.SetDeadline(from.Add(patience))
	_, err := conn.Write(sent)
	if err == nil {
		_, err = io.ReadFull(conn, got[:len(sent)])
	}
	if err == nil && !bytes.Equal(got[:len(sent)], sent) {
		err = errors.New("the answer is another one")
	}
	t.count(func(c *Counts) { c.SlowestMS = max(c.SlowestMS, float64(time.Since(from).Microseconds())/1000) })
	t.countFailure(conn, err, &t.counts.Broken)
	return err == nil
}

// send is like ask for datagrams, which can be lost.
func (t *talker) send(conn net.Conn, sent []byte) bool {
	got := make([]byte, most)
	for try := range tries {
		limit := time.Now().Add(t.Again)
		conn.SetDeadline(limit)
		_, err := conn.Write(sent)
		for err == nil { // A late response belongs to an earlier datagram.
			var n int
			if n, err = conn.Read(got); err == nil && bytes.Equal(got[:n], sent) {
				return true
			}
		}
		time.Sleep(time.Until(limit)) // The network may report a refusal immediately.
		if try == tries-1 {
			t.countFailure(conn, err, &t.counts.Unanswered)
		} else {
			t.count(func(c *Counts) { c.Resent++ })
		}
	}
	return false
}
