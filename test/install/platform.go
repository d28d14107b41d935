package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// The platform files run one short scenario on hosts of each Debian release, with that release's own QEMU, libvirt,
// virt-install and Ansible. They write the table of tested versions for docs/tested.md.

// target is a kind of host on which the scenario runs.
type target struct {
	name  string // for -only, and for its directory
	title string // in the table
	lab.Distribution
	kind       lab.Kind
	updateFrom string // the suite to whose QEMU the hosts are updated; empty for the usual scenario
}

// Before 11.1, QEMU takes checkpoints only with KVM, so such a release is also tested on emulated machines.
var targets = []target{
	{"12", "Debian 12", lab.Distribution{Suite: "bookworm"}, lab.Stock, ""},
	{"13", "Debian 13", lab.Distribution{Suite: "trixie", Backports: lab.Downloaded}, lab.Stock, ""},
	{
		"13-backports", "Debian 13 with all backports", lab.Distribution{Suite: "trixie", Backports: lab.Installed},
		lab.Stock, "",
	},
	{"testing", "Debian testing", lab.Distribution{Suite: "testing"}, lab.Stock, ""},
	{"qemu-update", "Debian testing", lab.Distribution{Suite: "testing"}, lab.Stock, "unstable"},
	{"12-kvm", "Debian 12", lab.Distribution{Suite: "bookworm"}, lab.KVM, ""},
	{"13-kvm", "Debian 13", lab.Distribution{Suite: "trixie", Backports: lab.Downloaded}, lab.KVM, ""},
}

// onPlatforms continues after a target that fails, so that one run shows all failures.
func onPlatforms(ctx context.Context, out, pack, only string) error {
	chosen, err := regexp.Compile("^(" + cmp.Or(only, ".*") + ")$")
	if err != nil {
		return fmt.Errorf("-only: %w", err)
	}
	if !slices.ContainsFunc(targets, func(t target) bool { return chosen.MatchString(t.name) }) {
		return fmt.Errorf("-only: no platform matches %q; -help lists them", only)
	}
	if _, err := os.Stat(pack); err != nil {
		return fmt.Errorf("-new: %w", err)
	}
	table := "Tested on " + time.Now().Format(time.DateOnly) + " with `make test-versions`:\n\n" +
		"| hosts | QEMU | libvirt | ansible-core | modes |\n|---|---|---|---|---|\n"
	var failures []error
	for _, t := range targets {
		if !chosen.MatchString(t.name) {
			continue
		}
		s, dir := &scenario{target: t, pack: pack, at: "h1"}, filepath.Join(out, t.name)
		err := s.test(ctx, dir)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		for _, r := range s.passed {
			table += fmt.Sprintf("| %s | %s | %s | %s | %s |\n", r.hosts, r.qemu, r.libvirt, r.ansible, strings.Join(r.modes, ", "))
		}
		if err != nil {
			fmt.Printf("%s has failed: %v\n", t.name, err)
			failures = append(failures, fmt.Errorf("%s has failed; its logs are in %s", t.name, dir))
		}
	}
	fmt.Print("\n", table)
	return errors.Join(append(failures, os.MkdirAll(out, 0o755),
		os.WriteFile(filepath.Join(out, "table.md"), []byte(table), 0o644))...)
}

// row is a combination of versions on which the scenario has passed.
type row struct {
	hosts, qemu, libvirt, ansible string
	modes                         []string
}

// row describes the hosts as they are now, with the upstream versions of the packages on h1.
func (s *scenario) row(ctx context.Context) (r row, err error) {
	r.hosts = s.title
	for pack, version := range map[string]*string{"qemu-system-x86": &r.qemu, "libvirt0": &r.libvirt, "ansible-core": &r.ansible} {
		text, err := s.Host("h1").Exec(ctx, "dpkg-query", "-W", "-f", "${source:Upstream-Version}", pack)
		if err != nil {
			return r, err
		}
		*version, _, _ = strings.Cut(text, "+") // as in 10.0.7+ds
	}
	return r, nil
}

// platformLimit is how long the guest may take to be protected.
const platformLimit = 5 * time.Minute

// scenario is an operator on three new hosts of one target.
type scenario struct {
	*operator
	target
	pack string // hamgr's .deb

	at      string           // the host that runs the guest
	records *testbed.Records // the writes that the guest has acknowledged
	passed  []row            // even if a later combination fails
}

func (s *scenario) test(ctx context.Context, out string) (err error) {
	say(s.name + ": three hosts of " + s.title + ", kind " + string(s.kind))
	s.operator, err = startHosts(ctx, testbed.Options{Hosts: 3, Kind: s.kind, Distribution: &s.Distribution, Empty: true, Out: out})
	if err != nil {
		return err
	}
	defer s.close()
	steps := []step{s.provide, s.installWithAnsible, s.awaitManagers, s.defineGuest, s.tune, s.emulatedModes}
	switch {
	case s.kind == lab.KVM:
		steps = []step{s.provide, s.installByHand, s.awaitManagers, s.defineGuest, s.tune, s.kvmMode}
	case s.updateFrom != "":
		steps = []step{s.provide, s.installWithAnsible, s.awaitManagers, s.offerUpdates, s.defineGuest, s.tune, s.rollingUpdate}
	case s.Backports == lab.Downloaded:
		steps = append(steps, s.upgradeToBackports)
	}
	err = s.perform(ctx, steps...)
	if s.records != nil {
		s.records.Stop()
	}
	return err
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
	g, err := s.AwaitProtected(ctx, ask, platformLimit, driver.After(after))
	if err != nil {
		return apiv1.ProtectionStatus{}, err
	}
	s.at = g.Primary
	return g, nil
}

// failOver cuts the power of the guest's host. It starts that host again once the guest is protected, unless booting
// takes minutes.
func (s *scenario) failOver(ctx context.Context) error {
	before, err := s.awaitProtected(ctx, s.at, 0)
	if err != nil {
		return err
	}
	say(before.Primary + " loses power")
	failover, err := s.FailPrimary(ctx, before, platformLimit, driver.After(before.Generation))
	if err != nil {
		return err
	}
	s.at = failover.Guest.Primary
	say("protected again: " + s.at + " -> " + failover.Guest.Backup)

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
