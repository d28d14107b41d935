package replication

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/internal/wait"
)

// A protected guest can have a risk without consent (see core.Risks): it was added later, or the release that admitted the
// guest did not know it. Such a guest keeps its replica, because it would be worse off without one, and is degraded.
// Only a new encrypted disk makes replication wait; see size.go.

// agentPatience is how long a session waits for the guest's agent, which may be booting, before it counts as missing.
const agentPatience = 3 * time.Minute

// riskWatch compares the guest's risks with its owner's consent. It runs apart from the session, which storage that does
// not respond must not delay.
type riskWatch struct {
	link    *link
	problem *cause
	began   time.Time

	ofDisks    finding.List
	networks   []string           // the host-local ones
	networksOf *libvirtxml.Domain // the definition for which they were read
	clockKept  bool               // the session has seen an agent, whose later restart is no risk
}

func watchRisks(l *link, volumes []image.Disk, problem *cause) {
	w := riskWatch{link: l, problem: problem, began: time.Now()}
	origins := image.Origins(l.node.Libvirt, l.info)
	w.ofDisks = append(diskRisks(l.ctx, l.policy.Order, origins, volumes, encryptionOf), preflight.LockRisk(l.info)...)
	for w.update(); wait.Sleep(l.ctx, definitionInterval) == nil; {
		w.update()
	}
}

func (w *riskWatch) update() {
	l := w.link
	state := l.node.Cluster.State()
	p, protected := state.Protections[l.policy.Domain] // The session's copy may lack a later consent.
	if !protected {
		return
	}
	guest := l.info
	guest.Domain = cmp.Or(l.changed.Load(), guest.Domain)
	if w.readNetworks(guest) && state.Level() >= core.NetworksLevel {
		w.recordNetworks(p)
	}
	risks := slices.Concat(w.ofDisks, preflight.LocalNetworkRisk(w.networks), w.clockRisk(guest.Domain))
	w.problem.set(lacksConsent(p.Order, slices.DeleteFunc(risks, func(f finding.Finding) bool {
		code := string(f.Code)
		return !p.Mode.HasRisk(code) || slices.Contains(p.Accept, code) || l.node.Accepts(code)
	})))
}

// readNetworks reports whether w.networks is up to date. After an error, it keeps its last value.
func (w *riskWatch) readNetworks(guest virt.Info) bool {
	if guest.Domain == w.networksOf {
		return true
	}
	networks, err := preflight.HostLocalNetworks(w.link.ctx, w.link.node.Libvirt, guest)
	if err != nil {
		w.link.log.Debug("cannot check the guest for local networks", "err", err)
		return false
	}
	w.networks, w.networksOf = networks, guest.Domain
	return true
}

func (w *riskWatch) recordNetworks(p core.Protection) {
	l := w.link
	now := core.Protection{OwnNetworks: strings.Join(w.networks, ", "), NetworksHost: l.node.Name}
	if now.OwnNetworks != p.OwnNetworks {
		c := l.command(core.Resized, "")
		c.Protection = &now
		_ = l.node.Propose(l.ctx, c) // After an error, the next update tries again.
	}
}

func (w *riskWatch) clockRisk(d *libvirtxml.Domain) finding.List {
	w.clockKept = w.clockKept || guestxml.OffersSteadyClock(d) ||
		slices.ContainsFunc(guestxml.Devices(d).Channels, func(c libvirtxml.DomainChannel) bool {
			return c.Target != nil && c.Target.VirtIO != nil && c.Target.VirtIO.Name == "org.qemu.guest_agent.0" &&
				c.Target.VirtIO.State == "connected"
		})
	if w.clockKept || time.Since(w.began) < agentPatience {
		return nil
	}
	return finding.List{finding.Block(core.RiskClock, "it has no running guest agent, so its clock can lose seconds every minute")}
}

// diskRisks returns the risks of the owner's images. Storage that cannot be examined for encryption is left to the next session.
func diskRisks(
	ctx context.Context, known core.Order, origins map[string]core.Origin, volumes []image.Disk,
	examine func(context.Context, string) (storageid.Encryption, error),
) (risks finding.List) {
	for _, v := range volumes {
		origin, ofOwner := origins[v.Target]
		if !ofOwner {
			continue
		}
		if !v.File && !image.CanSetAside(ctx, v.Image.Path) {
			risks = append(risks, preflight.DeviceRisk(v.Target, origin.Path))
		}
		if !filepath.IsAbs(v.Image.Path) || slices.Contains(known.Encrypted, v.Target) {
			continue
		}
		if e, err := examine(ctx, v.Image.Path); err == nil && e != storageid.Unencrypted {
			risks = append(risks, finding.Block(core.RiskUnencrypted,
				"%s is encrypted, but its copies may not be until the guest is unprotected and protected again", v.Target))
		}
	}
	return risks
}

// lacksConsent describes the risks, and the command that accepts them. It returns "" if there are none.
func lacksConsent(o core.Order, risks finding.List) string {
	if len(risks) == 0 {
		return ""
	}
	codes, effects := slices.Clone(o.Accept), []string{}
	for _, f := range risks {
		codes, effects = append(codes, string(f.Code)), append(effects, f.Message)
	}
	slices.Sort(codes)
	return fmt.Sprintf("%s; to accept this, run hamgr protect %s --accept %s", strings.Join(effects, "; "),
		shell.Arg(o.Domain), strings.Join(slices.Compact(codes), ","))
}
