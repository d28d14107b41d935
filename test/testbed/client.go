package testbed

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/test/guest/client"
	"github.com/hamgr/hamgr/test/internal/runnotes"
	"github.com/hamgr/hamgr/test/netspace"
)

// Client runs in the client host's network, and checks each response of the guest.
type Client struct {
	limit   time.Duration // for More
	stop    context.CancelFunc
	done    chan struct{} // closed once the client has stopped and result is set
	result  client.Result
	mu      sync.Mutex // guards samples
	samples []client.Sample
}

// answerLimit is how long one answer may take.
const answerLimit = 30 * time.Second

// StartClient sends requests to the guest over one TCP connection, until it is stopped or ctx is done. The seed
// identifies the client.
func (b *Bed) StartClient(ctx context.Context, interval time.Duration, seed uint64) *Client {
	return b.StartClientOf(ctx, guestAddr, interval, seed)
}

// StartClientOf is StartClient for the guest at another address.
func (b *Bed) StartClientOf(ctx context.Context, addr string, interval time.Duration, seed uint64) *Client {
	runnotes.Addf("load: a request every %v", interval)
	ctx, stop := context.WithCancel(ctx)
	c := &Client{limit: time.Duration(b.slow()) * 2 * time.Minute, stop: stop, done: make(chan struct{})}
	go func() {
		defer close(c.done)
		c.result = client.Run(ctx, client.Options{
			Dial: b.dialFromClient, Addr: addr + ":7000", Name: fmt.Sprint("client", seed), Interval: interval, Seed: seed, Patience: b.patience * answerLimit,
			Each: func(s client.Sample) {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.samples = append(c.samples, s)
			},
		})
	}()
	return c
}

// dialFromClient connects from the client host's network.
func (b *Bed) dialFromClient(ctx context.Context, network, addr string) (net.Conn, error) {
	return netspace.Dial(ctx, b.Host("client").Pid(), network, addr)
}

// Samples are the answers so far.
func (c *Client) Samples() []client.Sample {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.samples)
}

// More waits for the given number of further responses.
func (c *Client) More(ctx context.Context, n int) error {
	ctx, cancel := context.WithTimeout(ctx, c.limit)
	defer cancel()
	for want := len(c.Samples()) + n; len(c.Samples()) < want; {
		select {
		case <-c.done:
			return fmt.Errorf("the client gave up: %+v", c.result)
		case <-ctx.Done():
			return fmt.Errorf("the client got %d of %d answers", len(c.Samples()), want)
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}

// Stop waits for the pending response, stops the client and returns its result.
func (c *Client) Stop() client.Result {
	c.stop()
	<-c.done
	return c.result
}
