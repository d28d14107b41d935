package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// scale measures the replacement of a firewall guest with its copy.
var scale = section{name: "scale", limit: 20 * time.Minute, run: measureScale}

func measureScale(ctx context.Context, r *run) error {
	r.say("a lab of three hosts, and a firewall in a Debian guest of virt-install's")
	b, err := testbed.Up(ctx, testbed.FirewallOptions(testbed.Options{
		Hosts: 3, Kind: lab.Stock, Out: r.out, Progress: io.Discard,
	}))
	if err != nil {
		return err
	}
	defer b.Down()
	say := func(what string) { r.say("%s", what) }
	if err := b.StartFirewall(ctx, say); err != nil {
		return err
	}
	f, err := b.ReplaceFirewall(ctx, testbed.FirewallLoad(1), say, func(text string) { fmt.Print("  ", text) },
		func() error { return nil })
	if err != nil {
		return err
	}
	const how = "Debian guests with nftables, emulated; hamgr scale replace while clients talk to a server"
	r.Values = map[string]float64{"wrong_packets": float64(f.Wrong), "broken_connections": float64(f.Clients.Lost())}
	return errors.Join(
		r.Add(Figure{
			Name: "connections and requests lost while a firewall is replaced", Value: float64(f.Clients.Lost()),
			Target: AtMost(0), Samples: f.Clients.Made,
			Parts: map[string]float64{
				"broken": float64(f.Clients.Broken), "not_made": float64(f.Clients.NotMade),
				"datagrams_unanswered": float64(f.Clients.Unanswered),
			},
			How: how,
		}),
		r.Add(Figure{
			Name: "packets that a firewall dropped, as it did not know their flow", Value: float64(f.Wrong),
			Target: AtMost(0), Samples: f.Clients.Made, How: how,
		}),
		r.Add(Figure{
			Name: "time from the first new flow of the copy until the old firewall was off", Value: f.Took.Seconds(),
			Unit: "s", Samples: 1, How: how + "; the longest connections last 40 s",
		}),
		f.Draw(filepath.Join(r.out, "scale-replace.svg")))
}
