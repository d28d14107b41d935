package api

import (
	"cmp"
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/probe"
)

// The limits of a probe's settings.
const (
	maxRestarts      = 60
	minProbeInterval = 100 * time.Millisecond
	maxProbeInterval = time.Hour
	maxProbeTimeout  = 10 * time.Second // It must fit into preflightTimeout.
	maxProbeFailures = 100
)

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
			"invalid probe timeout %v: it must be at least %v, because responses are buffered for epochs of %v, "+
				"and at most %v",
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

// tryProbe runs a guest's health probe once from its host, so that a mistake in it does not become an alarm later.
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
		return apiv1.Failure(apiv1.CodeRefused, "install qemu-guest-agent in the guest",
			"the probe of %s failed: %v", p.Domain, err)
	}
	if isCode(err, apiv1.CodeRefused) {
		return apiv1.Failure(apiv1.CodeRefused,
			"check that the service is running, and that "+p.Primary+" can reach the guest's network",
			"the probe of %s from %s failed: %v", p.Domain, p.Primary, err)
	}
	return err
}
