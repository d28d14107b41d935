package guestfile

import (
	"cmp"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// CheckRequest returns the request that asks whether the step can be carried out.
func (s Step) CheckRequest() apiv1.PlanStep {
	q := apiv1.PlanStep{Guest: s.Guest}
	switch s.Action {
	case Protect:
		q.Protect = new(s.ProtectRequest())
	case Change:
		q.Change = new(s.ChangeRequest())
	}
	return q
}

// ProtectRequest returns the request for a Protect step.
func (s Step) ProtectRequest() apiv1.ProtectRequest {
	o := s.want
	q := apiv1.ProtectRequest{
		Domain: s.Guest, Backup: o.Backup, Prefer: o.Prefer, AntiAffinity: o.AntiAffinity,
		Mode: o.Mode, EpochMS: int(o.Epoch.Milliseconds()), MaxPause: o.MaxPause, Input: o.Input, OnLoss: o.OnLoss,
		CopyShared: o.CopyShared, After: o.After, AfterTimeoutMS: int(o.AfterTimeout.Milliseconds()),
	}
	if o.Probe != "" {
		q.Probe = &apiv1.ProbeRequest{
			URL: o.Probe, Failures: o.ProbeFailures,
			IntervalMS: int(o.ProbeInterval.Milliseconds()), TimeoutMS: int(o.ProbeTimeout.Milliseconds()),
			OnFailure: o.OnFailure, RestartAfterMS: int(o.RestartAfter.Milliseconds()), Restarts: o.MaxRestarts,
		}
	}
	return q
}

// ChangeRequest returns the request for a Change step. It contains only the options that differ.
func (s Step) ChangeRequest() (c apiv1.ChangeRequest) {
	q := s.ProtectRequest()
	for _, d := range s.Differences {
		switch d.Key {
		case "mode":
			c.Mode = cmp.Or(q.Mode, core.Buffer)
		case "prefer":
			c.Prefer = &q.Prefer
		case "anti_affinity":
			c.AntiAffinity = &q.AntiAffinity
		case "after":
			c.After = new(append([]string{}, q.After...))
		case "after_timeout":
			c.AfterTimeoutMS = cmp.Or(q.AfterTimeoutMS, int(core.DefaultAfterLimit.Milliseconds()))
		case "on_loss":
			c.OnLoss = cmp.Or(q.OnLoss, core.OnLossStop)
		case "epoch", "max_pause":
			c.EpochMS, c.MaxPause = q.EpochMS, q.MaxPause
			if q.EpochMS == 0 {
				c.MaxPause = cmp.Or(q.MaxPause, apiv1.DefaultMaxPause)
			}
			c.Probe = cmp.Or(c.Probe, q.Probe) // its default timeout depends on the epoch
		default: // one of the probe's options
			c.Probe = cmp.Or(q.Probe, &apiv1.ProbeRequest{})
		}
	}
	return c
}
