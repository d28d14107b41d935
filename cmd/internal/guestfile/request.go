package guestfile

import (
	"slices"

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

// ProtectRequest returns the request for a Protect step. The file decides every option, even for a restored guest.
func (s Step) ProtectRequest() apiv1.ProtectRequest {
	q := s.want.request(s.Guest)
	q.Explicit = apiv1.OptionKeys(apiv1.AllOptions())
	return q
}

// RequestOf returns the request that would protect a guest with its current options.
func RequestOf(p core.Protection) apiv1.ProtectRequest {
	return optionsOf(p).withoutDefaults(p.Epoch).request(p.Domain)
}

func (o Options) request(guest string) apiv1.ProtectRequest {
	q := apiv1.ProtectRequest{
		Domain: guest, Backup: o.Backup, Prefer: o.Prefer, AntiAffinity: o.AntiAffinity,
		Mode: o.Mode, EpochMS: int(o.Epoch.Milliseconds()), MaxPause: o.MaxPause, Input: o.Input, OnLoss: o.OnLoss,
		CopyShared: o.CopyShared, After: o.After, AfterTimeoutMS: int(o.AfterTimeout.Milliseconds()),
		Unbuffered: o.Unbuffered, Overlay: o.Overlay, Accept: o.Accept,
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
func (s Step) ChangeRequest() apiv1.ChangeRequest {
	return s.ProtectRequest().Change(s.changedOptions())
}

func (s Step) changedOptions() []apiv1.Option {
	return apiv1.SelectOptions(func(o apiv1.Option) bool {
		return slices.ContainsFunc(s.Differences, func(d Difference) bool { return d.Key == o.Key })
	})
}
