package api

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/probe"
	"github.com/hamgr/hamgr/internal/shell"
)

const (
	minEpoch  = 5 * time.Millisecond
	maxEpoch  = 10 * time.Second
	maxGroup  = 64
	mostPause = 50 // percent of a guest's time
	// preflightTimeout is for all the questions of one protect; a probe of QEMU may take 10 s.
	preflightTimeout = 15 * time.Second
)

// protect checks everything that can be checked before the guest is touched.
func (s *Server) protect(r *http.Request, q apiv1.ProtectRequest) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), preflightTimeout)
	defer cancel()
	st, err := s.caughtUp(ctx)
	if err != nil {
		return nil, err
	}
	if old := st.Protections[q.Domain]; old.WasOff {
		return s.protectAgain(r, q, old)
	}
	p, err := s.order(q, st)
	if err != nil {
		return nil, err
	}
	node, info, err := s.findToProtect(ctx, st, q.Domain)
	if err != nil {
		return nil, err
	}
	differs, err := s.place(ctx, st, q, node, info, &p)
	if err != nil {
		return nil, err
	}
	shortages := inWordsEach(core.NewShortages(st, s.View(), p))
	if r.URL.Query().Has("keep-room") {
		if err := s.checkCapacity(ctx, st, p); err != nil {
			return nil, err
		}
	}
	c := core.Command{Kind: core.Protect, Domain: p.Domain, Protection: &p, Cause: s.byUser(r)}
	if p.OnLoss == core.OnLossRestart {
		if c.Definition, err = s.host(p.Primary).Definition(ctx, p.Domain); err != nil {
			return nil, err
		}
	}
	if q.LoseNewer {
		if disks, err := s.newestDisks(ctx, st, node, info, true); err != nil {
			return nil, err
		} else if disks.RunsOlder() {
			if _, err := s.host(node).Disks(ctx, q.Domain, &apiv1.DisksRequest{KeepOlder: true}); err != nil {
				return nil, err
			}
		}
	}
	if err := s.agree(ctx, c); err != nil {
		return nil, err
	}
	agreed := s.Cluster.State()
	warnings := slices.Concat(s.limitsOnce(agreed, p.Domain), shortages, inputWarnings(p, slices.Concat(info.Warnings, differs)))
	return apiv1.Protected{
		Protection: agreed.Protections[p.Domain], Warning: strings.Join(warnings, "; "),
		Differences: append(differencesIn(p.Mode, info), s.diskDifferences(ctx, st, p, info)...),
	}, nil
}

func inWordsEach(shortages []core.Shortage) (list []string) {
	for _, s := range shortages {
		list = append(list, s.String())
	}
	return list
}

// limitsOnce are the failures that a guest will not survive once its first copy is complete.
func (s *Server) limitsOnce(st core.State, domain string) (list []string) {
	p := st.Protections[domain]
	if p.Phase == core.Off {
		return nil
	}
	p.Phase = core.Protected
	st.Protections = map[string]core.Protection{domain: p}
	for _, l := range core.Limits(st, s.View()) {
		if len(l.Guests) > 0 {
			list = append(list, l.String())
		}
	}
	return list
}

// place completes an order with the guest's host and its backup, or says why the guest cannot be protected. Nothing is changed by that, so hamgr
// check asks the same. differs is what the guest would have otherwise on its backup.
func (s *Server) place(ctx context.Context, st core.State, q apiv1.ProtectRequest, node string, info apiv1.DomainInfo, p *core.Protection) (differs []string, err error) {
	if err := mayBeProtected(*p, node, info); err != nil {
		return nil, err
	}
	if info.WhenOff != nil {
		p.Phase = core.Off
	}
	if info.OnlyCopied && !q.CopyShared {
		return nil, apiv1.Failure(apiv1.CodeRefused, "pass --copy-shared to replicate them anyway",
			"%s on %s has network disks: %s; hamgr would copy them to the backup host's local storage, and after a failover the guest would write only to that copy", q.Domain, node, strings.Join(info.SharedDisks, ", "))
	}
	for _, x := range s.AddOns {
		if err := x.Order(q, info, p); err != nil {
			return nil, err
		}
	}
	p.Shared, p.OwnNetworks = strings.Join(info.SharedDisks, ", "), strings.Join(info.OwnNetworks, ", ")
	p.Primary, p.UUID, p.Memory, p.Disks = node, info.UUID, info.MemoryBytes, info.Disks
	p.Home = st.AsHome(node)
	p.HugePages = st.AsHugePages(info.HugePages)
	if st.KnowsDisks() {
		p.Origins = info.Origins
	}
	if st.KnowsPools() && len(info.Pools) > 0 {
		p.Pools = info.Pools
	}
	if err := s.tryProbe(ctx, *p); err != nil {
		return nil, err
	}
	disks, err := s.newestDisks(ctx, st, node, info, q.LoseNewer)
	if err != nil {
		return nil, err
	}
	p.DisksSince = st.DisksSince(p.Domain, p.UUID, disks.Whole())
	if p.Phase == core.Off { // only its QEMU can say what a backup needs
		return nil, checkPinned(st, *p)
	}
	p.Backup, differs, err = s.chooseBackup(ctx, st, *p)
	return differs, err
}

// newestDisks says from which disks a guest runs. Only somebody who wants that has one protected that runs from older ones than its newest.
func (s *Server) newestDisks(ctx context.Context, st core.State, node string, info apiv1.DomainInfo, loseNewer bool) (g apiv1.GuestDisks, err error) {
	if !info.Disks || info.Function || st.Nodes[node].Level() < core.Since["Protection.disks_since"] { // that host does not know
		return g, nil
	}
	if g, err = s.host(node).Disks(ctx, info.Name, nil); err != nil || !g.RunsOlder() {
		return g, err
	}
	if !loseNewer {
		return g, apiv1.Failure(apiv1.CodeOlderDisks, g.Advice()+". To continue from the older disks, pass --lose-newer-writes; the newest disks are kept",
			"%s on %s would use outdated disks: %s", g.Domain, g.Node, g.Problem())
	}
	return g, st.Understood(core.Command{LeavesNewer: true}) // an older hamgr would delete the newest ones
}

// mayBeProtected says why a guest cannot be protected in the mode that is asked for, and whether mode restart would do.
func mayBeProtected(p core.Protection, node string, info apiv1.DomainInfo) error {
	if off := info.WhenOff; off != nil {
		info.Problems, info.ForBoot = off.Problems, off.ForBoot
	}
	problems, name := info.Problems, shell.Arg(p.Domain)
	if p.Mode == core.ModeRestart {
		problems = info.ForBoot
	}
	if len(problems) == 0 {
		return nil
	}
	advice := "changes made with virsh edit " + name + " take effect after a full shutdown and start; to check the host, run hamgr check on " + node
	if p.Mode != core.ModeRestart && info.ForBoot != nil && len(info.ForBoot) == 0 {
		advice = "run hamgr protect " + name + " --mode restart to protect it unchanged: after a failure it reboots on another host with all acknowledged writes. If you want to keep its memory too, " + advice
	}
	return apiv1.Failure(apiv1.CodeRefused, advice, "%s on %s cannot be protected: %s", p.Domain, node, strings.Join(problems, "; "))
}

// order is the request as a protection that still lacks its hosts.
func (s *Server) order(q apiv1.ProtectRequest, st core.State) (core.Protection, error) {
	p := core.Protection{Order: core.Order{
		Domain: q.Domain, Pinned: q.Backup, Mode: cmp.Or(q.Mode, core.Buffer), OnLoss: q.OnLoss, CopyShared: q.CopyShared, AntiAffinity: q.AntiAffinity,
		After: q.After, AfterLimit: milliseconds(q.AfterTimeoutMS), Prefer: q.Prefer,
	}}
	p.Input = q.Input == nil || *q.Input
	p.Epoch, p.MaxPause = s.epochs(q.EpochMS, q.MaxPause)
	if q.Domain == "" {
		return p, apiv1.Failure(apiv1.CodeBadRequest, "use the guest's name from virsh list", "protect: the guest's name is missing")
	}
	if old, protected := st.Protections[q.Domain]; protected && old.Phase == core.Lost {
		return p, apiv1.Failure("already-protected", "run hamgr explain "+shell.Arg(q.Domain)+" to see how to recover it",
			"%s was lost on %s, and is protected again when it runs", q.Domain, old.Primary)
	} else if protected {
		return p, apiv1.Failure("already-protected", "run hamgr protect with options to change its policy, or hamgr unprotect "+shell.Arg(q.Domain)+" to stop protecting it",
			"%s is already protected: %s, %s -> %s", q.Domain, old.Phase, old.Primary, cmp.Or(old.Backup, "no backup host"))
	}
	err := cmp.Or(checkOptions(p), checkAfter(st, p), checkPrefer(st, p.Prefer))
	if err == nil {
		p.Probe, err = probeOf(q.Probe, p.Epoch)
	}
	return p, err
}

// epochs are those that somebody has asked for, with the defaults for what is 0.
func (s *Server) epochs(ms, pause int) (epoch time.Duration, maxPause int) {
	if ms != 0 {
		return milliseconds(ms), pause
	}
	return cmp.Or(s.settings().Epoch, core.DefaultEpoch), cmp.Or(pause, apiv1.DefaultMaxPause)
}

// checkOptions is for protect and for a change.
func checkOptions(p core.Protection) error {
	switch {
	case p.Epoch < minEpoch || p.Epoch > maxEpoch:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default epoch is 25ms", "invalid epoch of %d ms: it must be between %s and %s", p.Epoch.Milliseconds(), minEpoch, maxEpoch)
	case p.MaxPause < 0 || p.MaxPause > mostPause:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default is 50", "invalid max-pause of %d%%: it must be between 1 and %d", p.MaxPause, mostPause)
	case p.Mode != core.Buffer && p.Mode != core.Checkpoint && p.Mode != core.ModeRestart:
		return apiv1.Failure(apiv1.CodeBadRequest, "buffer holds output until the checkpoint is committed; checkpoint does not, so a failover can roll back what clients saw; restart replicates only the disks",
			"unknown mode %q: use %s, %s or %s", p.Mode, core.Buffer, core.Checkpoint, core.ModeRestart)
	case p.OnLoss != "" && p.OnLoss != core.OnLossStop && p.OnLoss != core.OnLossRestart:
		return apiv1.Failure(apiv1.CodeBadRequest, "stop leaves a lost guest off until you start it; restart boots it automatically", "unknown on-loss policy %q: use %s or %s", p.OnLoss, core.OnLossStop, core.OnLossRestart)
	case len(p.AntiAffinity) > maxGroup || strings.ContainsFunc(p.AntiAffinity, notPrinted):
		return apiv1.Failure(apiv1.CodeBadRequest, "use a short name such as web", "invalid anti-affinity group %.80q: use at most %d letters, digits and punctuation marks", p.AntiAffinity, maxGroup)
	}
	return checkAfterLimit(p.AfterLimit)
}

func notPrinted(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) }

const (
	maxRestarts = 60

	minProbeInterval = 100 * time.Millisecond
	maxProbeInterval = time.Hour
	maxProbeTimeout  = 10 * time.Second // of the time that a protect has for all its questions
	maxProbeFailures = 100
)

// probeOf is what was asked for, with defaults that allow for the epoch.
func probeOf(q *apiv1.ProbeRequest, epoch time.Duration) (core.Probe, error) {
	if q == nil {
		return core.Probe{}, nil
	}
	agent := q.URL == core.AgentProbe
	if _, err := probe.Parse(q.URL); err != nil && !agent {
		return core.Probe{}, apiv1.Failure(apiv1.CodeBadRequest, "use tcp://10.0.0.5:80, agent, or a URL such as http://10.0.0.5/ready that returns a status below 400", "probe %.80q: %v", q.URL, err)
	}
	p := core.Probe{
		URL: q.URL, Interval: cmp.Or(milliseconds(q.IntervalMS), apiv1.ProbeInterval),
		Timeout: cmp.Or(milliseconds(q.TimeoutMS), apiv1.ProbeTimeout(epoch)), Failures: cmp.Or(q.Failures, apiv1.ProbeFailures), Agent: agent,
	}
	switch q.OnFailure {
	case "restart":
		p.RestartAfter, p.Restarts = cmp.Or(milliseconds(q.RestartAfterMS), apiv1.RestartAfter), cmp.Or(q.Restarts, apiv1.RestartsPerHour)
	case "", "alarm":
	default:
		return p, apiv1.Failure(apiv1.CodeBadRequest, "alarm only reports a failing probe; restart also resets the guest", "unknown policy %.80q for a failed probe: use alarm or restart", q.OnFailure)
	}
	return p, checkProbe(p, epoch)
}

// checkProbe is for a new probe, and for one that stays while the epochs change.
func checkProbe(p core.Probe, epoch time.Duration) error {
	least := apiv1.ProbeEpochs * epoch
	switch {
	case p.URL == "":
	case p.Interval < minProbeInterval || p.Interval > maxProbeInterval:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default is 2s", "invalid probe interval %v: it must be between %v and %v", p.Interval, minProbeInterval, maxProbeInterval)
	case least > maxProbeTimeout:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default epoch is 25ms", "an epoch of %v is too long for a probe: the guest's response would be buffered beyond the maximum probe timeout of %v", epoch, maxProbeTimeout)
	case p.Timeout < least || p.Timeout > maxProbeTimeout:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default is 1s", "invalid probe timeout %v: it must be at least %v, because responses are buffered for epochs of %v, and at most %v", p.Timeout, least, epoch, maxProbeTimeout)
	case p.Failures < 1 || p.Failures > maxProbeFailures:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default is 3", "invalid probe failure count %d: it must be between 1 and %d", p.Failures, maxProbeFailures)
	case p.Restarts < 0 || p.Restarts > maxRestarts:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default is 3", "invalid limit of %d restarts per hour: it must be between 1 and %d", p.Restarts, maxRestarts)
	case p.Restarts > 0 && p.RestartAfter < time.Second:
		return apiv1.Failure(apiv1.CodeBadRequest, "allow enough time for the guest to reboot; the default is 2m", "invalid restart delay %v: it must be at least 1s", p.RestartAfter)
	}
	return nil
}

// milliseconds of a number that may be too large: what it becomes is too large as well.
func milliseconds(n int) time.Duration {
	return time.Duration(min(n, math.MaxInt32)) * time.Millisecond
}

// tryProbe has the guest's host ask once: a probe that cannot work is to be no alarm later.
func (s *Server) tryProbe(ctx context.Context, p core.Protection) error {
	if p.Probe.URL == "" || p.Phase == core.Off {
		return nil
	}
	if err := s.Cluster.State().Understood(core.Command{Options: &core.Options{Probe: &p.Probe}}); err != nil {
		return s.outcome(ctx, err)
	}
	q := p.Probe
	if q.Agent {
		q.URL += ":" + p.Domain
	}
	err := s.host(p.Primary).Probe(ctx, q)
	if isCode(err, apiv1.CodeRefused) && q.Agent {
		return apiv1.Failure(apiv1.CodeRefused, "install qemu-guest-agent in the guest", "the probe of %s failed: %v", p.Domain, err)
	}
	if isCode(err, apiv1.CodeRefused) {
		return apiv1.Failure(apiv1.CodeRefused, "check that the service is running, and that "+p.Primary+" can reach the guest's network", "the probe of %s from %s failed: %v", p.Domain, p.Primary, err)
	}
	return err
}
