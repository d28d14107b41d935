package api

import (
	"cmp"
	"math"
	"strings"
	"time"
	"unicode"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/probe"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file turns the options of a request into a protection policy, and validates them. It asks no host.

const (
	minEpoch  = 5 * time.Millisecond
	maxEpoch  = 10 * time.Second
	maxGroup  = 64
	mostPause = 50 // percent of a guest's time

	maxRestarts      = 60
	minProbeInterval = 100 * time.Millisecond
	maxProbeInterval = time.Hour
	maxProbeTimeout  = 10 * time.Second // It must fit into preflightTimeout.
	maxProbeFailures = 100
)

// policyOf returns the protection that a request asks for, without its hosts.
func (s *Server) policyOf(q apiv1.ProtectRequest, st core.State) (core.Protection, error) {
	p := core.Protection{Order: core.Order{
		Domain: q.Domain, Pinned: q.Backup, Mode: cmp.Or(q.Mode, core.Buffer), OnLoss: q.OnLoss,
		CopyShared: q.CopyShared, AntiAffinity: q.AntiAffinity,
		After: q.After, AfterLimit: milliseconds(q.AfterTimeoutMS), Prefer: q.Prefer,
	}}
	p.Input = q.Input == nil || *q.Input
	p.Epoch, p.MaxPause = s.epochs(q.EpochMS, q.MaxPause)
	if q.Domain == "" {
		return p, apiv1.Failure(apiv1.CodeBadRequest, "use the guest's name from virsh list",
			"protect: the guest's name is missing")
	}
	old, protected := st.Protections[q.Domain]
	if protected && old.Phase == core.Lost {
		return p, apiv1.Failure("already-protected", "run hamgr explain "+shell.Arg(q.Domain)+" to see how to recover it",
			"%s was lost on %s, and is protected again when it runs", q.Domain, old.Primary)
	}
	if protected {
		return p, apiv1.Failure("already-protected",
			"run hamgr protect with options to change its policy, or hamgr unprotect "+shell.Arg(q.Domain)+
				" to stop protecting it",
			"%s is already protected: %s, %s -> %s", q.Domain, old.Phase, old.Primary, cmp.Or(old.Backup, "no backup host"))
	}

	if err := checkOptions(p); err != nil {
		return p, err
	}
	if err := checkAfter(st, p); err != nil {
		return p, err
	}
	if err := checkPrefer(st, p.Prefer); err != nil {
		return p, err
	}

	var err error
	p.Probe, err = probeOf(q.Probe, p.Epoch)
	return p, err
}

// epochs returns the epoch and the pause limit. An explicit epoch is fixed, so it gets no default pause limit.
func (s *Server) epochs(ms, pause int) (epoch time.Duration, maxPause int) {
	if ms != 0 {
		return milliseconds(ms), pause
	}
	return cmp.Or(s.settings().Epoch, core.DefaultEpoch), cmp.Or(pause, apiv1.DefaultMaxPause)
}

// checkOptions validates a new or changed policy.
func checkOptions(p core.Protection) error {
	switch {
	case p.Epoch < minEpoch || p.Epoch > maxEpoch:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default epoch is 25ms",
			"invalid epoch of %d ms: it must be between %s and %s", p.Epoch.Milliseconds(), minEpoch, maxEpoch)
	case p.MaxPause < 0 || p.MaxPause > mostPause:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default is 50",
			"invalid max-pause of %d%%: it must be between 1 and %d", p.MaxPause, mostPause)
	case p.Mode != core.Buffer && p.Mode != core.Checkpoint && p.Mode != core.ModeRestart:
		return apiv1.Failure(apiv1.CodeBadRequest,
			"buffer holds output until the checkpoint is committed; checkpoint does not, "+
				"so a failover can roll back what clients saw; restart replicates only the disks",
			"unknown mode %q: use %s, %s or %s", p.Mode, core.Buffer, core.Checkpoint, core.ModeRestart)
	case p.OnLoss != "" && p.OnLoss != core.OnLossStop && p.OnLoss != core.OnLossRestart:
		return apiv1.Failure(apiv1.CodeBadRequest,
			"stop leaves a lost guest off until you start it; restart boots it automatically",
			"unknown on-loss policy %q: use %s or %s", p.OnLoss, core.OnLossStop, core.OnLossRestart)
	case len(p.AntiAffinity) > maxGroup || strings.ContainsFunc(p.AntiAffinity, notPrinted):
		return apiv1.Failure(apiv1.CodeBadRequest, "use a short name such as web",
			"invalid anti-affinity group %.80q: use at most %d letters, digits and punctuation marks", p.AntiAffinity,
			maxGroup)
	}
	return checkAfterLimit(p.AfterLimit)
}

func notPrinted(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) }

// probeOf returns the requested probe. Its default timeout depends on the epoch.
func probeOf(q *apiv1.ProbeRequest, epoch time.Duration) (core.Probe, error) {
	if q == nil {
		return core.Probe{}, nil
	}
	agent := q.URL == core.AgentProbe
	if _, err := probe.Parse(q.URL); err != nil && !agent {
		return core.Probe{}, apiv1.Failure(apiv1.CodeBadRequest,
			"use tcp://10.0.0.5:80, agent, or a URL such as http://10.0.0.5/ready that returns a status below 400",
			"probe %.80q: %v", q.URL, err)
	}
	p := core.Probe{
		URL: q.URL, Interval: cmp.Or(milliseconds(q.IntervalMS), apiv1.ProbeInterval),
		Timeout:  cmp.Or(milliseconds(q.TimeoutMS), apiv1.ProbeTimeout(epoch)),
		Failures: cmp.Or(q.Failures, apiv1.ProbeFailures), Agent: agent,
	}
	switch q.OnFailure {
	case "restart":
		p.RestartAfter = cmp.Or(milliseconds(q.RestartAfterMS), apiv1.RestartAfter)
		p.Restarts = cmp.Or(q.Restarts, apiv1.RestartsPerHour)
	case "", "alarm":
	default:
		return p, apiv1.Failure(apiv1.CodeBadRequest,
			"alarm only reports a failing probe; restart also resets the guest",
			"unknown policy %.80q for a failed probe: use alarm or restart", q.OnFailure)
	}
	return p, checkProbe(p, epoch)
}

// checkProbe validates a new probe, or an existing one with a new epoch.
func checkProbe(p core.Probe, epoch time.Duration) error {
	least := apiv1.ProbeEpochs * epoch
	switch {
	case p.URL == "":
	case p.Interval < minProbeInterval || p.Interval > maxProbeInterval:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default is 2s",
			"invalid probe interval %v: it must be between %v and %v", p.Interval, minProbeInterval, maxProbeInterval)
	case least > maxProbeTimeout:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default epoch is 25ms",
			"an epoch of %v is too long for a probe: the guest's response would be buffered beyond the "+
				"maximum probe timeout of %v",
			epoch, maxProbeTimeout)
	case p.Timeout < least || p.Timeout > maxProbeTimeout:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default is 1s",
			"invalid probe timeout %v: it must be at least %v, because responses are buffered for epochs of %v, and at most %v",
			p.Timeout, least, epoch, maxProbeTimeout)
	case p.Failures < 1 || p.Failures > maxProbeFailures:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default is 3",
			"invalid probe failure count %d: it must be between 1 and %d", p.Failures, maxProbeFailures)
	case p.Restarts < 0 || p.Restarts > maxRestarts:
		return apiv1.Failure(apiv1.CodeBadRequest, "the default is 3",
			"invalid limit of %d restarts per hour: it must be between 1 and %d", p.Restarts, maxRestarts)
	case p.Restarts > 0 && p.RestartAfter < time.Second:
		return apiv1.Failure(apiv1.CodeBadRequest, "allow enough time for the guest to reboot; the default is 2m",
			"invalid restart delay %v: it must be at least 1s", p.RestartAfter)
	}
	return nil
}

// milliseconds converts a number without overflowing, so that a value that is too large is still rejected.
func milliseconds(n int) time.Duration {
	return time.Duration(max(min(n, math.MaxInt32), math.MinInt32)) * time.Millisecond
}

// checkPrefer validates a guest's preferred host. An empty name means that there is no preference.
func checkPrefer(st core.State, host string) error {
	switch n, known := st.Nodes[host]; {
	case host != "" && !known:
		return unknownNode(host)
	case n.Witness:
		return apiv1.Failure(apiv1.CodeConflict, "choose a host", "%s is a witness, and cannot host guests", host)
	}
	return nil
}
