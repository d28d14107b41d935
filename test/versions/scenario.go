package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// protectLimit is how long the guest may take to be protected.
const protectLimit = 5 * time.Minute

// scenario performs an operator's tasks on three new hosts of one target.
type scenario struct {
	target
	*testbed.Bed
	began      time.Time
	transcript *os.File // every command with its output

	at      string           // the host that runs the guest
	records *testbed.Records // the writes that the guest has acknowledged
	clients uint64           // the number of clients so far, which gives each a unique name
	passed  []row
}

// test returns the combinations of versions that have passed, even if a later one fails.
func test(ctx context.Context, t target, from sources, out string) ([]row, error) {
	s := &scenario{target: t, began: time.Now(), at: "h1"}
	s.say("three hosts of " + t.title + ", kind " + string(t.kind))
	var err error
	if s.Bed, err = testbed.Up(ctx, testbed.Options{
		Hosts: 3, Kind: t.kind, Distribution: &t.Distribution, Empty: true, Out: out, Progress: os.Stdout,
	}); err != nil {
		return nil, err
	}
	defer s.Down()
	if s.transcript, err = os.Create(filepath.Join(out, "transcript")); err != nil {
		return nil, err
	}
	defer s.transcript.Close()
	if err := s.provide(ctx, from); err != nil {
		return nil, err
	}
	steps := []func(context.Context) error{
		s.installWithAnsible, s.awaitManagers, s.defineGuest, s.tune, s.emulatedModes,
	}
	switch {
	case t.kind == lab.KVM:
		steps = []func(context.Context) error{s.installByHand, s.awaitManagers, s.defineGuest, s.tune, s.kvmMode}
	case t.updateFrom != "":
		steps = []func(context.Context) error{
			s.installWithAnsible, s.awaitManagers, s.offerUpdates, s.defineGuest, s.tune, s.rollingUpdate,
		}
	case t.Backports == lab.Downloaded:
		steps = append(steps, s.upgrade)
	}
	for _, step := range steps {
		if err = step(ctx); err != nil {
			s.SaveLogs(ctx, "g1")
			break
		}
	}
	if s.records != nil {
		s.records.Stop()
	}
	return s.passed, err
}

func (s *scenario) say(what string) {
	fmt.Printf("%s [%4.0f s] %s\n", s.name, time.Since(s.began).Seconds(), what)
}

// run runs a command as an operator would type it.
func (s *scenario) run(ctx context.Context, host, command string) (string, error) {
	s.say(host + " # " + command)
	text, err := s.Run(ctx, host, "PATH=/usr/sbin:/usr/bin; "+command)
	fmt.Fprintf(s.transcript, "%s # %s\n%s\n", host, command, text)
	return text, err
}

// awaitManagers waits until the cluster survives the loss of any host.
func (s *scenario) awaitManagers(ctx context.Context) error {
	_, err := s.WaitStatus(ctx, "h1", 3*time.Minute, "three managers are alive",
		func(st apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			alive := 0
			for _, n := range st.Nodes {
				if n.Manager && n.State == "alive" {
					alive++
				}
			}
			return alive == 3
		})
	return err
}

// awaitProtected polls a host until the guest is protected in a later generation than the given one, and records its
// primary.
func (s *scenario) awaitProtected(ctx context.Context, ask string, after uint64) (apiv1.ProtectionStatus, error) {
	g, err := s.AwaitProtected(ctx, ask, protectLimit, driver.After(after))
	if err != nil {
		return apiv1.ProtectionStatus{}, err
	}
	s.at = g.Primary
	return g, nil
}

// powerOff cuts the power of the guest's host. It starts that host again once the guest is protected, unless booting
// takes minutes.
func (s *scenario) powerOff(ctx context.Context) error {
	before, err := s.awaitProtected(ctx, s.at, 0)
	if err != nil {
		return err
	}
	s.say(before.Primary + " loses power")
	failover, err := s.FailPrimary(ctx, before, protectLimit, driver.After(before.Generation))
	if err != nil {
		return err
	}
	s.at = failover.Guest.Primary
	s.say("protected again: " + s.at + " -> " + failover.Guest.Backup)

	if err := s.awaitGuest(ctx); err != nil { // In restart mode, the guest reboots.
		return err
	}
	if err := s.written(ctx); err != nil || s.kind == lab.KVM {
		return err
	}
	if err := s.Host(before.Primary).Start(); err != nil {
		return err
	}
	return s.awaitManagers(ctx)
}
