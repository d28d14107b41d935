package agent

import (
	"context"
	"slices"

	"github.com/hamgr/hamgr/hamgr/agent/pools"
	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// This file describes a guest on this host for the leader. Nothing in it changes the guest.

// Domain describes a guest, and lists what prevents its protection. If index is not 0, it first waits until this host
// has acted on the cluster's decisions up to that index, because a leftover copy could otherwise be mistaken for the
// guest.
func (a *Agent) Domain(ctx context.Context, name string, index uint64) (d apiv1.DomainInfo, err error) {
	if err := a.up(ctx); err != nil {
		return d, err
	}
	// A sleeping guest leaves its old session only when it wakes.
	if index > 0 && virt.PauseReason(name) != virt.PausedBySleep {
		if err := a.awaitSettled(ctx, name, index); err != nil {
			return d, err
		}
	}

	i, err := a.lookup(ctx, name)
	if err != nil {
		return d, err
	}
	d = apiv1.DomainInfo{
		Name: i.Name, UUID: i.UUID, Running: i.State == "running" || a.atCheckpoint(i), State: i.State,
		MemoryBytes: i.MemoryBytes,
		HugePages:   preflight.HugePagesOf(i.Domain), Origins: image.Origins(a.node.Libvirt, i),
		SlowDevices: guestxml.MeasuredSlowDevices(i.Domain, settledStats(a.Stats()[name])), Cards: guestxml.Cards(i.Domain),
		WhenResynced: &apiv1.OffProblems{
			Problems: guestxml.Check(i.Domain, core.Buffer).Texts(),
			ForBoot:  guestxml.Check(i.Domain, core.ModeRestart).Texts(),
		},
		Findings: &apiv1.GuestFindings{
			Checkpoints: preflight.CheckGuest(ctx, a.node.Libvirt, i, core.Buffer),
			Restart:     preflight.CheckGuest(ctx, a.node.Libvirt, i, core.ModeRestart),
		},
	}

	// A block job may have just replaced an image, and deleted the old one.
	if err := a.describeDetails(ctx, i, &d); err != nil {
		if now, unknown := a.node.Libvirt.Inspect(ctx, name); unknown == nil && now.XML != i.XML {
			return a.Domain(ctx, name, index)
		}
		return d, err
	}

	f := d.Findings
	f.Warnings = append(f.Warnings, a.checkTuning(ctx, name)...)
	if snapshots := a.node.Libvirt.CountSnapshots(ctx, name); snapshots > 0 {
		g := apiv1.HostGuest{Domain: name, Node: a.node.Name, Snapshots: snapshots}
		f.Warnings = append(f.Warnings, finding.Warn(finding.Snapshots, "%s", g.SnapshotWarning()))
	}

	var unreadable error
	if d.Restored, unreadable = definition.RestoredOptions(a.node.Libvirt.Images.Own, i.UUID); unreadable != nil {
		f.Warnings = append(f.Warnings, finding.Warn(finding.CheckFailed, "cannot use the options from its backup: %v", unreadable))
	}

	a.describeRisks(ctx, i, &d)

	// The same findings as texts. A missing ForBoot would mean that it was not checked.
	d.Problems, d.Warnings = f.Checkpoints.Texts(), f.Warnings.Texts()
	d.ForBoot = append([]string{}, f.Restart.Texts()...)
	if i.IsOff() {
		err = describeOff(ctx, a.node.Libvirt, i, &d)
	}
	return d, err
}

// settledStats discards the statistics of a guest that has had too few checkpoints for an estimate.
func settledStats(s apiv1.Stats) apiv1.Stats {
	if s.Epochs < enoughEpochs {
		return apiv1.Stats{}
	}
	return s
}

// measuredSaving estimates the share of a protected guest's pause that a request to tune it saves, in percent.
func (a *Agent) measuredSaving(ctx context.Context, name string, q *apiv1.TuneRequest, s apiv1.Stats) (int, error) {
	i, err := a.lookup(ctx, name)
	if err == nil && q != nil && q.LegacyVirtio {
		i.XML, err = guestxml.AssumeLegacyDriver(i.XML)
	}
	if err != nil {
		return 0, err
	}
	d, err := guestxml.Parse(i.XML)
	if err != nil {
		return 0, err
	}
	return guestxml.TuningSaves(d, s), nil
}

// describeDetails adds what libvirt or QEMU must be asked for.
func (a *Agent) describeDetails(ctx context.Context, i virt.Info, d *apiv1.DomainInfo) error {
	differences, err := a.differences(ctx, i)
	if err != nil {
		return err
	}
	d.Differences = differences
	if !d.Running {
		return nil
	}
	return a.describeRunning(ctx, i, d)
}

// atCheckpoint reports whether hamgr has paused the guest for a checkpoint. libvirt shows no reason for such a pause.
func (a *Agent) atCheckpoint(i virt.Info) bool {
	return i.Running() && i.Reason == "" && slices.ContainsFunc(a.jobs(), func(j *primary.Job) bool {
		return j.Domain() == i.Name
	})
}

// describeRunning adds what only a running guest shows: its images, its networks, and whether its QEMU supports
// checkpoints.
func (a *Agent) describeRunning(ctx context.Context, i virt.Info, d *apiv1.DomainInfo) error {
	h, f := a.node.Libvirt, d.Findings
	a.expireSamples(i.Name, sampleAgeForUsers)
	disks, err := image.Disks(ctx, h, i)
	if err != nil {
		return err
	}
	pools.Name(ctx, h, disks, a.node.Cluster.State().OriginsOf(i.Name))
	d.Disks, d.Pools = len(disks) > 0, pools.Sizes(slices.DeleteFunc(slices.Clone(disks), image.Disk.TakesOverlay))
	for _, disk := range disks {
		if disk.Shared != "" {
			d.SharedDisks = append(d.SharedDisks, core.SharedDisk{Target: disk.Target, On: disk.Shared}.String())
			d.OnlyCopied = d.OnlyCopied || !disk.TakesOverlay()
		}
	}

	if d.OwnNetworks, err = preflight.HostLocalNetworks(ctx, h, i); err != nil {
		return err
	}
	qemu, err := a.probes.probe(ctx, i.Emulator, i.KVM)
	if !qemu.OK {
		f.Checkpoints = append(f.Checkpoints,
			finding.Block(finding.QEMUVersion, "%s", qemu.Missing).Advise("%s", qemu.Advice))
	}

	i.Domain, _ = image.Resolved(ctx, h, i.Domain)       // After an error, only the paths are checked.
	settings, _ := preflight.UnsuitableSettings()        // hamgr check reports the error.
	spanning, _ := hostnet.SpanningTrees(ctx, i.NICs...) // The guest's status reports a port that cannot be read.
	settings = slices.DeleteFunc(settings, func(s finding.Finding) bool { return s.Code == core.RiskDiskLocks })
	for n := range spanning {
		spanning[n].Message = a.node.Name + " " + spanning[n].Message
	}
	f.Warnings = slices.Concat(guestxml.UnbufferedPorts(i.Domain), preflight.CheckOwnFiles(ctx, i), a.checkEncryption(),
		settings, spanning)
	for _, text := range image.SparseVolumeWarnings(disks) {
		f.Warnings = append(f.Warnings, finding.Warn(finding.Disk, "%s", text))
	}
	return err
}

// describeOff adds what the definition of a guest that is off shows. The rest is checked when the guest starts.
func describeOff(ctx context.Context, h *virt.Host, i virt.Info, d *apiv1.DomainInfo) error {
	for _, disk := range guestxml.WritableDisks(i.Domain) {
		d.Disks = true
		protocol, err := image.NetworkProtocol(ctx, h, disk.Source)
		if err != nil {
			return err
		}
		if protocol != "" {
			d.SharedDisks = append(d.SharedDisks, core.SharedDisk{Target: disk.Target.Dev, On: protocol}.String())
			d.OnlyCopied = true
		}
	}
	f := d.Findings
	f.Checkpoints = guestxml.CheckNew(i.XML, i.Domain, core.Buffer)
	f.Restart = guestxml.CheckNew(i.XML, i.Domain, core.ModeRestart)
	d.WhenOff = &apiv1.OffProblems{Problems: f.Checkpoints.Texts(), ForBoot: append([]string{}, f.Restart.Texts()...)}
	return nil
}
