package main

import (
	"context"
	"io"
	"path/filepath"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/testbed"
)

// crowd is a host with many guests that have the same backup, and dies.
func (r *run) crowd(ctx context.Context) error {
	r.say("a lab of three hosts, %d guests on one", crowdSize)
	b, err := testbed.Up(ctx, testbed.Options{Hosts: 3, Out: filepath.Join(r.out, "crowd"), Progress: io.Discard})
	if err != nil {
		return err
	}
	defer b.Down()
	if err := b.WaitCluster(ctx); err != nil {
		return err
	}
	if err := r.idle(ctx, b); err != nil {
		return err
	}
	c, err := b.StartCrowd(ctx, "h1", crowdSize)
	if err != nil {
		return err
	}
	r.say("all answer; protecting them")
	if err := c.Protect(ctx, "h1", "--backup", "h2"); err != nil {
		return err
	}
	if err := wait.Sleep(ctx, idleRest); err != nil {
		return err
	}
	o, err := c.LoseHost(ctx, "h1", "h2")
	r.say("the host has died: %d guests answer again, after %.0f ms", len(o.Back), o.Back)
	for _, f := range []Figure{
		{Name: "guests_on_host", Value: crowdSize, Samples: 1, How: "small guests of one host, all with the same backup"},
		{Name: "guests_back", Value: float64(len(o.Back)), Target: AtLeast(crowdSize), Samples: 1, How: "of these, those that answered a ping again after their host had lost its power"},
		{Name: "back_p99_ms", Value: quantile(o.Back, 0.99), Unit: "ms", Samples: len(o.Back), Parts: map[string]float64{"p50": median(o.Back)},
			How: "from the power-off to a guest's first answer; each was asked every 200 ms"},
		{Name: "virsh_list_ms", Value: quantile(o.Lists, 1), Unit: "ms", Samples: len(o.Lists), Parts: map[string]float64{"p50": median(o.Lists)},
			How: "the slowest virsh list on the backup from the power-off on"},
	} {
		if err := r.Add(f); err != nil {
			return err
		}
	}
	return err
}
