package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hamgr/hamgr/test/bench/annex"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/netspace"
	"github.com/hamgr/hamgr/test/testbed"
)

// guests measures Figures A.3 and A.4 for checkpoints of a whole VM. The functions use ordinary maps, and run in a
// Debian guest from virt-install.
func (a *annexResult) guests(ctx context.Context, r *run) error {
	r.say("a lab of three hosts, and a Debian guest of virt-install's")
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Debian: true, Out: r.out, Progress: io.Discard,
		Programs: []string{tuneTool, "test/bench/annex/guestfunctions"},
	})
	if err != nil {
		return err
	}
	defer bed.Down()
	if err := r.startTunedDebian(ctx, bed); err != nil {
		return err
	}
	client := bed.Host("client")
	install := bed.CopyToDebian("/opt/hamgr/bin/guestfunctions", "/root/functions")
	if _, err := client.Exec(ctx, "sh", "-c", install); err != nil {
		return err
	}
	if _, err := bed.InDebian(ctx,
		"systemd-run -q /root/functions ${SSH_CLIENT%% *} && until [ $(ss -Hun | wc -l) -ge 3 ]; "+
			"do sleep 0.2; done"); err != nil {
		return err
	}

	inClient := func(f func() error) error { return netspace.Of(client.Pid(), f) }
	vm := &annex.VM{Addr: net.ParseIP(lab.DebianIP), InClient: inClient}
	guest := guestOnHost{bed, "h1", "debian"}
	plain, protected := vmSamples{}, vmSamples{}
	for range 2 {
		if err := plain.take(vm); err != nil {
			return err
		}
		if err := guest.whileProtected(ctx, buffer, func() error { return protected.take(vm) }); err != nil {
			return err
		}
	}
	const how = "the function with ordinary maps in an emulated Debian of virt-install's, tuned as for KVM; " +
		"with and without `hamgr protect` by turns"
	a.guest = protected[annex.NAT].trips
	for _, f := range annex.Functions {
		without, with := plain[f], protected[f]
		a.vmLoss[f] = 100 * (1 - median(with.rates)/median(without.rates))
		err = errors.Join(err,
			r.Add(Figure{
				Name:  fmt.Sprintf("A.3: added latency of a %v, whole VM, median", f),
				Value: (median(with.trips) - median(without.trips)) / 1000, Unit: "ms",
				Samples: len(with.trips),
				Parts: map[string]float64{
					"unprotected": median(without.trips) / 1000, "protected": median(with.trips) / 1000,
					"protected_p99": quantile(with.trips, 0.99) / 1000,
					"published":     (published.remus - published.plain) / 1000,
				},
				How: how,
			}),
			r.Add(Figure{
				Name: fmt.Sprintf("A.4: less throughput of a %v, whole VM", f), Value: a.vmLoss[f], Unit: "%",
				Samples: len(with.rates),
				Parts: map[string]float64{
					"unprotected_pps": median(without.rates), "protected_pps": median(with.rates),
					"published": published.vmLoss,
				},
				How: how + "; packets that come back under full load, by the wall clock",
			}))
	}
	return err
}

// vmSamples holds round-trip times in µs, and packets per second.
type vmSamples map[annex.Function]struct{ trips, rates []float64 }

func (s vmSamples) take(vm *annex.VM) error {
	for _, f := range annex.Functions {
		of := s[f]
		trips, err := vm.Latency(f, 200)
		if err != nil {
			return fmt.Errorf("latency of a %v in the VM: %w", f, err)
		}
		of.trips = append(of.trips, microseconds(trips)...)
		for range 3 {
			rate, err := vm.Rate(f, 1500*time.Millisecond)
			if err != nil {
				return fmt.Errorf("throughput of a %v in the VM: %w", f, err)
			}
			of.rates = append(of.rates, rate)
		}
		s[f] = of
	}
	return nil
}
