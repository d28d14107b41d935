package replication

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// A disk or a network that is added to a protected guest needs the same consent as in hamgr protect; see core.Risks.
// Until then, the guest gets no replica. Only what the cluster has not recorded counts as added, so neither an upgrade nor a
// failover asks for consent. size.go handles encrypted disks, which only restrict the choice of the backup host.

// checkAdditions returns an error if the guest has a new disk or network with a risk that nobody has accepted. Otherwise it
// records the networks. It must run before the disks are recorded.
func (l *link) checkAdditions(guest virt.Info, volumes []image.Disk) error {
	p, protected := l.node.Cluster.State().Protections[l.policy.Domain] // The session's copy may lack a later consent.
	if !protected {
		return nil
	}
	risks := addedDevices(l.ctx, p.Order, image.Origins(l.node.Libvirt, guest), volumes)
	networks, unknown := preflight.HostLocalNetworks(l.ctx, l.node.Libvirt, guest)
	if unknown != nil { // An unreadable network must not cost the replica. It stays unrecorded, for the next check.
		l.log.Debug("cannot check the guest for new local networks", "err", unknown)
	} else if p.NetworksHost == l.node.Name { // On another host, the same name can mean another kind of network.
		risks = append(risks, preflight.LocalNetworkRisk(addedNetworks(p.OwnNetworks, networks))...)
	}

	risks = slices.DeleteFunc(risks, func(f finding.Finding) bool {
		return slices.Contains(p.Accept, string(f.Code)) || l.node.Accepts(string(f.Code))
	})
	if len(risks) > 0 {
		return lacksConsent(p.Order, risks)
	}

	now := core.Protection{OwnNetworks: strings.Join(networks, ", "), NetworksHost: l.node.Name}
	changed := now.OwnNetworks != p.OwnNetworks || now.NetworksHost != p.NetworksHost
	if unknown == nil && changed && l.node.Cluster.State().Level() >= core.NetworksLevel {
		c := l.command(core.Resized, "")
		c.Protection = &now
		l.workers.Go(func() { _ = l.node.Propose(l.ctx, c) }) // After an error, the next check tries again.
	}
	return nil
}

// networksAreDue reports whether this host has yet to record the guest's networks, as after an upgrade.
func (l *link) networksAreDue() bool {
	s := l.node.Cluster.State()
	return s.Protections[l.policy.Domain].NetworksHost != l.node.Name && s.Level() >= core.NetworksLevel
}

// addedNetworks returns the names that are not in recorded, which is a core.Order.OwnNetworks.
func addedNetworks(recorded string, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return strings.Contains(", "+recorded+", ", ", "+name+", ")
	})
}

// addedDevices returns the risks of the owner's images that are new since the last report, and cannot be set aside.
func addedDevices(
	ctx context.Context, known core.Order, origins map[string]core.Origin, volumes []image.Disk,
) (risks finding.List) {
	if known.Disks && len(known.Origins) == 0 { // Early releases recorded no origins.
		return nil
	}
	for _, v := range volumes {
		origin, ofOwner := origins[v.Target]
		before, had := known.Origins[v.Target]
		if !ofOwner || had && before.Path == origin.Path || v.File {
			continue
		}
		if !image.CanSetAside(ctx, v.Image.Path) {
			risks = append(risks, preflight.DeviceRisk(v.Target, origin.Path))
		}
	}
	return risks
}

func lacksConsent(o core.Order, risks finding.List) error {
	codes, effects := slices.Clone(o.Accept), []string{}
	for _, f := range risks {
		codes, effects = append(codes, string(f.Code)), append(effects, f.Message)
	}
	slices.Sort(codes)
	return fmt.Errorf("a change to %s needs consent: undo it, or run hamgr protect %s --accept %s; %s", o.Domain,
		shell.Arg(o.Domain), strings.Join(slices.Compact(codes), ","), strings.Join(effects, "; "))
}
