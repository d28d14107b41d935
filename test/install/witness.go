package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/testbed"
)

// withWitness installs two hosts and a witness, which has its own package. It then cuts the power of the guest's host.
func withWitness(ctx context.Context, out, pack, witness string) error {
	say("three stock hosts without hamgr: two of them, and a witness")
	o, err := startHosts(ctx, testbed.Options{Hosts: 3, Empty: true, Out: out})
	if err != nil {
		return err
	}
	defer o.close()
	if err := o.setUpAnsible(ctx); err != nil {
		return err
	}
	if o.ansible.witness, err = filepath.Abs(witness); err != nil {
		return err
	}
	if err := o.install(ctx, pack); err != nil {
		return err
	}
	if _, err := o.WaitStatus(ctx, "h3", time.Minute, "h3 a witness that decides with two hosts",
		func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			managers := 0
			for _, n := range s.Nodes {
				if n.Manager && n.Witness == (n.Name == "h3") {
					managers++
				}
			}
			return managers == 3 && s.Warning == ""
		}); err != nil {
		return err
	}
	if err := o.StartGuest(ctx, "h1", 128); err != nil {
		return err
	}
	if text, err := o.Protect(ctx, "h1", "g1"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	o.ask(ctx)
	time.Sleep(time.Second)
	say("h1 loses power")
	if _, err := o.Host("h1").PowerOff(); err != nil {
		return err
	}
	if _, err := o.WaitStatus(ctx, "h3", time.Minute, "g1 on h2", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary == "h2" && g.Phase == core.Solo
	}); err != nil {
		return err
	}
	time.Sleep(time.Second)
	if o.report.Lost, err = o.lost(); err != nil {
		return err
	}
	if err := errors.Join(o.Host("h1").Start(), o.WaitNodes(ctx, 3)); err != nil {
		return err
	}
	o.report.Protected = true
	if err := o.uninstall(ctx); err != nil {
		return err
	}
	return o.report.verdict()
}
