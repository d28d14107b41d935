package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/guestdifferences"
	"github.com/hamgr/hamgr/internal/storageid"
)

// This file finds the risks of protecting a guest on this host; see core.Risks. A risk that cannot be ruled out is
// reported too. Each finding has the code of its risk, and its advice is the remedy that needs no consent.

// agentStartTime is how long after its start a guest may take to connect its agent.
const agentStartTime = 3 * time.Minute

// describeRisks adds the risks in any mode, except those that this host's settings accept. It needs d.Differences.
func (a *Agent) describeRisks(ctx context.Context, i virt.Info, d *apiv1.DomainInfo) {
	risks := slices.Concat(clockRisk(d.Differences, i.IsOff()), preflight.NetworkRisk(ctx, a.node.Libvirt, i),
		preflight.LockRisk(i))
	// The storage matters only to a new protection, which a paused guest cannot get. Other requests must not wait for it.
	if _, protected := a.node.Cluster.State().Protections[i.Name]; !protected && (d.Running || i.IsOff()) {
		var ofDisks finding.List
		d.Encrypted, ofDisks = a.diskRisks(ctx, i)
		risks = append(risks, ofDisks...)
	}
	d.Findings.Risks = slices.DeleteFunc(risks, func(f finding.Finding) bool { return a.node.Accepts(string(f.Code)) })
	d.CopyAccepted = a.node.Accepts(core.RiskBlockDevice)
	d.AgentMayStart = agentMayStart(i.Domain, virt.ProcessAge(i.PID))
}

func clockRisk(differences []apiv1.Difference, off bool) finding.List {
	if !slices.ContainsFunc(differences, func(d apiv1.Difference) bool { return d.Code == guestdifferences.Clock }) {
		return nil
	}
	if off {
		return finding.List{
			finding.Block(core.RiskClock, "it is off and may have no guest agent, so its clock could lose seconds every minute").
				Advise("start it first, with qemu-guest-agent installed, or use restart mode"),
		}
	}
	return finding.List{
		finding.Block(core.RiskClock, "it has no running guest agent, so its clock can lose seconds every minute").
			Advise("install qemu-guest-agent in the guest, or use restart mode"),
	}
}

// agentMayStart reports whether a guest has a channel for an agent, and is probably still booting. age is that of its
// QEMU, or 0.
func agentMayStart(d *libvirtxml.Domain, age time.Duration) bool {
	return age > 0 && age < agentStartTime &&
		slices.ContainsFunc(guestxml.Devices(d).Channels, func(c libvirtxml.DomainChannel) bool {
			return c.Target != nil && c.Target.VirtIO != nil && c.Target.VirtIO.Name == "org.qemu.guest_agent.0"
		})
}

// diskRisks also returns the targets of the disks that have data on encrypted storage.
func (a *Agent) diskRisks(ctx context.Context, i virt.Info) (encrypted []string, risks finding.List) {
	resolved, err := image.Resolved(ctx, a.node.Libvirt, i.Domain)
	if err != nil {
		return nil, unknownStorage(err)
	}
	for _, disk := range guestxml.WritableDisks(resolved) {
		target, path := disk.Target.Dev, image.PathOf(disk)
		if disk.Source.Volume != nil { // It has no path: it is on the network, or its pool is undefined or inactive.
			if protocol, err := image.NetworkProtocol(ctx, a.node.Libvirt, disk.Source); protocol == "" {
				return encrypted, unknownStorage(cmp.Or(err, fmt.Errorf("libvirt cannot find the image of %s", target)))
			}
		}
		found, err := hasEncryptedImage(ctx, disk)
		if err != nil { // Each further disk could wait for the same storage.
			return encrypted, unknownStorage(err)
		}
		if found {
			encrypted = append(encrypted, target)
		}
		if path != "" && !image.CanSetAside(ctx, path) {
			risks = append(risks, preflight.DeviceRisk(target, path))
		}
	}
	return encrypted, append(risks, a.checkDiskDirEncrypted(ctx, encrypted)...)
}

// unknownStorage returns the risks that cannot be ruled out after an error in diskRisks.
func unknownStorage(err error) finding.List {
	const advice = "make its storage available"
	return finding.List{
		finding.Block(core.RiskBlockDevice, "cannot examine its disks: %v", err).Advise(advice),
		finding.Block(core.RiskUnencrypted, "they may be encrypted").Advise(advice),
	}
}

// hasEncryptedImage reports whether a disk's image or one of its backing images is on encrypted storage.
func hasEncryptedImage(ctx context.Context, disk *libvirtxml.DomainDisk) (bool, error) {
	top := &libvirtxml.DomainDiskBackingStore{Source: disk.Source, BackingStore: disk.BackingStore}
	for layer := top; layer != nil && layer.Source != nil; layer = layer.BackingStore {
		path := image.SourceName(layer.Source)
		if !strings.HasPrefix(path, "/") { // It is on the network.
			continue
		}
		if e, err := storageid.EncryptionOf(ctx, path); err != nil || e != storageid.Unencrypted {
			return err == nil, err
		}
	}
	return false, nil
}

// checkDiskDirEncrypted checks that this host may handle the encrypted disks with these targets. Even if their copies
// are in a pool, disk_dir receives their overlays, and the blocks that backups and rehearsals set aside.
func (a *Agent) checkDiskDirEncrypted(ctx context.Context, targets []string) finding.List {
	if len(targets) == 0 {
		return nil
	}
	err := a.node.CheckEncrypted(ctx, a.node.DiskDir)
	if err == nil {
		return nil
	}
	return finding.List{
		finding.Block(core.RiskUnencrypted, "the data of %s must stay encrypted, but %v", strings.Join(targets, ", "), err).
			Advise("put disk_dir of %s on dm-crypt or encrypted ZFS", a.node.Name),
	}
}
