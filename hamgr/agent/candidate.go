package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// This file answers the leader's questions about a guest that runs elsewhere, and that this host is a candidate for.

// CanTake returns nil if this host can be the guest's backup host, and otherwise the first reason why it cannot.
func (a *Agent) CanTake(ctx context.Context, g apiv1.GuestNeeds) error {
	checks := []func(context.Context, apiv1.GuestNeeds) error{a.checkName, a.checkRequirements}
	if !g.Boot { // Except in restart mode, the replica includes the guest's memory.
		checks = append(checks, a.checkMemory, a.checkNewerQEMU)
	}
	if g.Try {
		checks = append(checks, a.replicas.Try)
	}
	err := a.up(ctx)
	for i := 0; i < len(checks) && err == nil; i++ {
		err = checks[i](ctx, g)
	}
	return hosts.Refused(err)
}

// checkName checks that nothing on this host stands in the way of a replica with the guest's name. It tidies up
// definitions that hamgr itself has left behind.
func (a *Agent) checkName(ctx context.Context, g apiv1.GuestNeeds) error {
	if err := a.node.Releases.CheckReplica(g.UUID); err != nil {
		return err
	}
	if err := a.freeName(ctx, g); err != nil {
		return err
	}
	switch here, err := a.node.Libvirt.Inspect(ctx, g.Domain); {
	case errors.Is(err, virt.ErrNoDomain):
	case err != nil:
		return err
	case here.Running() && a.settled(g.Domain, 1): // An unsettled domain is a copy that hamgr is about to stop.
		return fmt.Errorf("a domain named %s is already running on %s; shut it down", g.Domain, a.node.Name)
	case here.PID == 0:
		if err := definition.RecordLegacy(ctx, a.node.Libvirt, g.Domain, g.XML); err != nil {
			a.node.Log.Info("could not remove the definition of a guest that runs on another host", "domain", g.Domain, "err", err)
		}
	}
	return nil
}

// checkRequirements compares the guest with this host's hardware, configuration and free disk space.
func (a *Agent) checkRequirements(ctx context.Context, g apiv1.GuestNeeds) error {
	var disks, capacity finding.List
	found, err := preflight.CheckHost(ctx, a.node.Libvirt, g.Needs)
	if err == nil && len(g.Disks) > 0 {
		disks, err = a.checkDiskSpace(ctx, g)
	}
	if err == nil && g.Boot {
		capacity, err = a.checkBootCapacity(ctx, g)
	}
	return cmp.Or(err, slices.Concat(found, disks, capacity).Err())
}

// checkBootCapacity checks that the guest could boot here now, together with all others from the same host.
func (a *Agent) checkBootCapacity(ctx context.Context, g apiv1.GuestNeeds) (finding.List, error) {
	free, err := node.FreeMemory()
	if err != nil {
		return nil, err
	}
	return preflight.CheckBootCapacity(ctx, a.node.Libvirt, g.Needs, a.replicas.BootedWith(g.Domain, g.Host), free)
}

// checkMemory checks that a replica of the guest's memory fits, unless it would replace a complete one.
func (a *Agent) checkMemory(ctx context.Context, g apiv1.GuestNeeds) error {
	if a.holdsMemoryOf(g) {
		return nil
	}
	return a.node.CheckGuestMemory(ctx, g.Needs, g.MemoryBytes)
}

func (a *Agent) holdsMemoryOf(g apiv1.GuestNeeds) bool {
	p := a.agreed().Protections[g.Domain]
	return p.UUID == g.UUID && p.Backup == a.node.Name && p.Phase == core.Protected && p.Mode != core.ModeRestart
}

// Differences returns the error of CanTake, or else the configuration that would differ for the guest on this host.
func (a *Agent) Differences(ctx context.Context, g apiv1.GuestNeeds) ([]string, error) {
	if err := a.CanTake(ctx, g); err != nil {
		return nil, err
	}
	differences, err := preflight.Differences(ctx, a.node.Libvirt, g.Needs)
	return append(differences, a.checkEncryption()...).Texts(), err
}

// CheckMigration says why a running guest could only be booted on this host, or returns "".
func (a *Agent) CheckMigration(ctx context.Context, n apiv1.Needs) (string, error) {
	if err := a.up(ctx); err != nil {
		return "", err
	}
	on := preflight.RunsOn{QEMUVersion: n.QEMUVersion, HostCPU: n.HostCPU, GuestCPU: n.GuestCPU}
	found, err := preflight.CheckLiveMigration(ctx, a.node.Libvirt, n.XML, on)
	if len(found) > 0 {
		return a.node.Name + " cannot receive it live: " + found.String(), err
	}
	return "", err
}
