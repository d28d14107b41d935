package main

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/guest/client"
	"github.com/hamgr/hamgr/test/testbed"
)

const (
	// drainPause is the pause between two drains, so that the recovery from one does not overlap with the next.
	drainPause = 2 * time.Second
	// requestInterval is the average time between the requests of a client that measures an outage.
	requestInterval = 8 * time.Millisecond
)

// drains empties the guest's host, again and again.
func (p *guestLab) drains(ctx context.Context) error {
	c := p.StartClient(ctx, requestInterval, 300)
	var gaps, own []float64
	for i := range drains {
		g, err := p.protectedAgain(ctx, "h1", 0)
		if err != nil {
			return err
		}
		if err := wait.Sleep(ctx, drainPause); err != nil {
			return err
		}
		from := time.Now()
		if text, err := p.Hamgr(ctx, "h1", "drain", g.Primary, "--yes"); err != nil {
			return fmt.Errorf("%w: %s", err, text)
		}
		to := time.Now()
		if _, err := p.Hamgr(ctx, "h1", "undrain", g.Primary); err != nil {
			return err
		}
		if err := wait.Sleep(ctx, drainPause); err != nil {
			return err
		}
		_, running, err := p.LastFailover(ctx, "h1")
		if err != nil {
			return err
		}
		gaps = append(gaps, ms(testbed.LongestGap(c.Samples(), from, to.Add(time.Second))))
		own = append(own, ms(firstAfter(c.Samples(), running).Sub(running)))
		p.say("drain %d of %d: longest gap %.0f ms, %.0f of it from the guest running to its answer", i+1, drains, gaps[i], own[i])
	}
	if _, err := p.stop(c); err != nil {
		return err
	}
	return p.Add(Figure{Name: "drain of one VM, longest gap", Value: quantile(gaps, 1), Unit: "ms", Samples: len(gaps),
		Parts: map[string]float64{"p50": median(gaps), "guest_p50": median(own), "guest_max": quantile(own, 1)},
		How:   "between two answers on one TCP connection, the worst of all drains; nothing lost. guest: of that, from the guest running to its answer; its emulator translates all code anew, which KVM does not do"})
}

// stop stops a client, and fails unless all of its responses were correct.
func (p *guestLab) stop(c *testbed.Client) ([]client.Sample, error) {
	r := c.Stop()
	if r.Error != "" || r.Lost+r.RolledBack > 0 || r.TCPReset {
		return nil, fmt.Errorf("got the client's result %+v, want no reset, loss, rollback or error", r)
	}
	return c.Samples(), nil
}
