package load

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// Latencies sends HTTP requests at a fixed rate per second, and returns their latencies in milliseconds. Each request
// is due at a random time within its interval, and takes any free connection. Its latency includes the wait for that
// connection, and every response is awaited, so a slow server cannot hide its queue.
func (c Client) Latencies(ctx context.Context, connections, rate int) ([]float64, error) {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	free, err := c.pool(ctx, connections)
	if err != nil {
		return nil, err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	interval := time.Second / time.Duration(rate)
	skipped := int(warmUp / interval)
	latencies := make([]float64, skipped+int(c.Duration/interval))
	if c.Period != nil {
		skipped = 0
	}

	sent := 0
	random := rand.New(rand.NewPCG(c.Seed, 0))
	began := time.Now()
	var requests sync.WaitGroup
	for i := range latencies {
		due := began.Add(time.Duration((float64(i) + random.Float64()) * float64(interval)))
		if wait.Sleep(ctx, time.Until(due)) != nil {
			break
		}
		if c.Period != nil && closed(c.Period.Ended) {
			break
		}
		sent++
		if c.Period != nil && !closed(c.Period.Started) {
			skipped = sent
		}
		arrived := time.Now() // The lateness of this process's timer is not the server's latency.
		requests.Go(func() {
			conn := <-free
			if err := conn.get(); err != nil {
				fail(err)
			}
			latencies[i] = float64(time.Since(arrived)) / float64(time.Millisecond)
			free <- conn
		})
	}
	requests.Wait()
	return latencies[min(skipped, sent):sent], context.Cause(ctx)
}

// pool opens connections to the web server concurrently, and waits until it has responded on each.
func (c Client) pool(ctx context.Context, size int) (chan connection, error) {
	free := make(chan connection, size)
	errs := make([]error, size)
	var dialing sync.WaitGroup
	for i := range size {
		dialing.Go(func() {
			var conn connection
			if conn, errs[i] = c.connect(ctx, "80"); errs[i] == nil {
				errs[i] = conn.get()
			}
			free <- conn
		})
	}
	dialing.Wait()
	return free, cmp.Or(ctx.Err(), cmp.Or(errs...))
}

func (c connection) get() error {
	if _, err := io.WriteString(c, "GET / HTTP/1.1\r\nHost: guest\r\n\r\n"); err != nil {
		return err
	}
	response, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}
