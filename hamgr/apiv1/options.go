package apiv1

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Option describes an option of a protected guest. hamgr protect, hamgr apply and the API all change options through
// this description. CONTRIBUTING.md lists the steps for adding one.
type Option struct {
	// Key names the option in the file of hamgr apply.
	Key string

	// requested reports whether a request asks for something other than the default.
	requested func(ProtectRequest) bool
	// inForce reports whether a guest has something other than the default. It is nil if a request that names the
	// default already differs from one that omits the option.
	inForce func(core.Protection) bool
	// change copies the option into c. It resets the option if q omits it.
	change func(c *ChangeRequest, q ProtectRequest)

	// conflicts replaces the other functions if the option cannot change without a new replica. It reports whether a
	// request asks for such a change.
	conflicts func(ProtectRequest, core.Protection) bool
}

var options = []Option{
	{
		Key: "backup",
		conflicts: func(q ProtectRequest, p core.Protection) bool {
			swapped := p.Pinned != "" && q.Backup == p.Primary // A failover has made the pinned host the primary.
			return q.Backup != "" && q.Backup != p.Pinned && !swapped
		},
	},
	{
		Key:       "input",
		conflicts: func(q ProtectRequest, p core.Protection) bool { return q.Input != nil && *q.Input != p.Input },
	},
	{
		Key:       "copy_shared",
		conflicts: func(q ProtectRequest, p core.Protection) bool { return q.CopyShared && !p.CopyShared },
	},
	{
		Key:       "overlay",
		conflicts: func(q ProtectRequest, p core.Protection) bool { return q.Overlay && p.CopyShared },
	},
	{
		Key:       "mode",
		requested: func(q ProtectRequest) bool { return cmp.Or(q.Mode, core.Buffer) != core.Buffer },
		inForce:   func(p core.Protection) bool { return cmp.Or(p.WantedMode, p.Mode) != core.Buffer },
		change:    func(c *ChangeRequest, q ProtectRequest) { c.Mode = cmp.Or(q.Mode, core.Buffer) },
	},
	{
		Key:       "on_loss",
		requested: func(q ProtectRequest) bool { return cmp.Or(q.OnLoss, core.OnLossStop) != core.OnLossStop },
		inForce:   func(p core.Protection) bool { return p.OnLoss == core.OnLossRestart },
		change:    func(c *ChangeRequest, q ProtectRequest) { c.OnLoss = cmp.Or(q.OnLoss, core.OnLossStop) },
	},
	{
		Key:       "prefer",
		requested: func(q ProtectRequest) bool { return q.Prefer != "" },
		inForce:   func(p core.Protection) bool { return p.Prefer != "" },
		change:    func(c *ChangeRequest, q ProtectRequest) { c.Prefer = &q.Prefer },
	},
	{
		Key:       "anti_affinity",
		requested: func(q ProtectRequest) bool { return q.AntiAffinity != "" },
		inForce:   func(p core.Protection) bool { return p.AntiAffinity != "" },
		change:    func(c *ChangeRequest, q ProtectRequest) { c.AntiAffinity = &q.AntiAffinity },
	},
	{
		Key:       "after",
		requested: func(q ProtectRequest) bool { return len(q.After) > 0 },
		inForce:   func(p core.Protection) bool { return len(p.After) > 0 },
		// A nil list would be sent as null, which changes nothing.
		change: func(c *ChangeRequest, q ProtectRequest) { c.After = new(append([]string{}, q.After...)) },
	},
	{
		Key:       "after_timeout",
		requested: func(q ProtectRequest) bool { return q.AfterTimeoutMS != 0 },
		change: func(c *ChangeRequest, q ProtectRequest) {
			c.AfterTimeoutMS = cmp.Or(q.AfterTimeoutMS, int(core.DefaultAfterLimit.Milliseconds()))
		},
	},
	{
		Key:       "unbuffered",
		requested: func(q ProtectRequest) bool { return len(q.Unbuffered) > 0 },
		inForce:   func(p core.Protection) bool { return len(p.Unbuffered) > 0 },
		change:    func(c *ChangeRequest, q ProtectRequest) { c.Unbuffered = new(append([]string{}, q.Unbuffered...)) },
	},
	{
		Key:       "accept",
		requested: func(q ProtectRequest) bool { return len(q.Accept) > 0 },
		inForce:   func(p core.Protection) bool { return len(p.Accept) > 0 },
		change:    func(c *ChangeRequest, q ProtectRequest) { c.Accept = new(append([]string{}, q.Accept...)) },
	},
	{Key: "epoch", requested: func(q ProtectRequest) bool { return q.EpochMS != 0 }, change: changePacing},
	{Key: "max_pause", requested: func(q ProtectRequest) bool { return q.MaxPause != 0 }, change: changePacing},

	probeOption("probe"), probeOption("probe_interval"), probeOption("probe_timeout"), probeOption("probe_failures"),
	probeOption("on_failure"), probeOption("restart_after"), probeOption("max_restarts"),
}

// changePacing changes the epoch and the pause limit, which belong together. It also repeats the request's probe,
// whose default timeout depends on the epoch.
func changePacing(c *ChangeRequest, q ProtectRequest) {
	c.EpochMS, c.MaxPause, c.Probe = q.EpochMS, q.MaxPause, cmp.Or(c.Probe, q.Probe)
	if q.EpochMS == 0 {
		c.MaxPause = cmp.Or(q.MaxPause, DefaultMaxPause)
	}
}

// probeOption describes an option of the health probe. Changing any of them replaces the whole probe.
func probeOption(key string) Option {
	return Option{
		Key:       key,
		requested: func(q ProtectRequest) bool { return q.Probe != nil },
		inForce:   func(p core.Protection) bool { return p.Probe.URL != "" },
		change:    func(c *ChangeRequest, q ProtectRequest) { c.Probe = cmp.Or(q.Probe, &ProbeRequest{}) },
	}
}

// SelectOptions returns the options for which selected returns true.
func SelectOptions(selected func(Option) bool) []Option {
	return slices.DeleteFunc(slices.Clone(options), func(o Option) bool { return !selected(o) })
}

// AllOptions returns every option.
func AllOptions() []Option { return slices.Clone(options) }

// OptionKeys returns the keys of the given options. The result is never nil.
func OptionKeys(given []Option) []string {
	keys := []string{}
	for _, o := range given {
		keys = append(keys, o.Key)
	}
	return keys
}

// Flag returns the option's flag in hamgr protect, without the leading dashes.
func (o Option) Flag() string { return strings.ReplaceAll(o.Key, "_", "-") }

// Fixed reports whether the option cannot change while the guest is protected.
func (o Option) Fixed() bool { return o.change == nil }

// Sets reports whether q gives an option that is not fixed a value other than its default.
func (q ProtectRequest) Sets(o Option) bool { return !o.Fixed() && o.requested(q) }

// Resets reports whether q has the default for one of the given options, while p has another value. Only a
// ChangeRequest can express that.
func (q ProtectRequest) Resets(p core.Protection, given []Option) bool {
	return slices.ContainsFunc(given, func(o Option) bool { return o.inForce != nil && o.inForce(p) && !q.Sets(o) })
}

// Conflicts reports whether q would change a fixed option of p.
func (q ProtectRequest) Conflicts(p core.Protection) bool {
	return slices.ContainsFunc(options, func(o Option) bool { return o.Conflicts(q, p) })
}

// Conflicts reports whether o is a fixed option, and q would change its value in p.
func (o Option) Conflicts(q ProtectRequest, p core.Protection) bool {
	return o.Fixed() && o.conflicts(q, p)
}

// Change returns the request that sets the given options to their values in q. It skips fixed options.
func (q ProtectRequest) Change(given []Option) (c ChangeRequest) {
	for _, o := range given {
		if !o.Fixed() {
			o.change(&c, q)
		}
	}
	return c
}
