package api

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/unbuffered"
)

// This file turns the options of a request into a protection policy, and validates them. It asks no host.

const (
	minEpoch  = 5 * time.Millisecond
	maxEpoch  = 10 * time.Second
	maxGroup  = 64
	mostPause = 50 // percent of a guest's time
)

// policyOf returns the protection that a request asks for, without its hosts.
func (s *Server) policyOf(q apiv1.ProtectRequest, st core.State) (core.Protection, error) {
	p := core.Protection{Order: core.Order{
		Domain: q.Domain, Pinned: q.Backup, Mode: cmp.Or(q.Mode, core.Buffer), OnLoss: q.OnLoss,
		CopyShared: q.CopyShared, AntiAffinity: q.AntiAffinity, Unbuffered: append([]string(nil), q.Unbuffered...),
		After: q.After, AfterLimit: milliseconds(q.AfterTimeoutMS), Prefer: q.Prefer, Accept: riskSet(q.Accept),
	}}
	p.Input = q.Input == nil || *q.Input
	p.Epoch, p.MaxPause = s.epochs(q.EpochMS, q.MaxPause)
	if q.Domain == "" {
		return p, apiv1.Failure(apiv1.CodeBadRequest, "use the guest's name from virsh list",
			"protect: the guest's name is missing")
	}
	old, protected := st.Protections[q.Domain]
	if protected && old.Phase == core.Lost {
		return p, apiv1.Failure("already-protected",
			"run hamgr explain "+shell.Arg(q.Domain)+" to see how to recover it",
			"%s was lost on %s, and is protected again when it runs", q.Domain, old.Primary)
	}
	if protected {
		return p, apiv1.Failure("already-protected",
			"run hamgr protect with options to change its policy, or hamgr unprotect "+shell.Arg(q.Domain)+
				" to stop protecting it",
			"%s is already protected: %s, %s -> %s", q.Domain, old.Phase, old.Primary,
			cmp.Or(old.Backup, "no backup host"))
	}

	if q.Overlay && q.CopyShared {
		return p, apiv1.Failure(apiv1.CodeBadRequest, "omit one of them", "--overlay contradicts --copy-shared")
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
	case p.Function && len(p.Unbuffered) > 0:
		return apiv1.Failure(apiv1.CodeBadRequest, "omit --unbuffered",
			"%s is a network function, which replicates its own state", p.Domain)
	}
	if err := core.CheckRisks(p.Accept); err != nil {
		return apiv1.Failure(apiv1.CodeBadRequest, "hamgr check lists the risks of a guest", "%v", err)
	}
	if _, err := unbuffered.Parse(p.Unbuffered); err != nil {
		return apiv1.Failure(apiv1.CodeBadRequest, "an example is udp:10000-20000,bfd", "invalid unbuffered traffic: %v", err)
	}
	return checkAfterLimit(p.AfterLimit)
}

func notPrinted(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) }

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

// checkPinned validates the backup host that the user has chosen, if any.
func checkPinned(st core.State, p core.Protection) error {
	if p.Pinned == "" {
		return nil
	}
	if _, ok := st.Nodes[p.Pinned]; !ok {
		names := slices.Sorted(maps.Keys(st.Nodes))
		return apiv1.Failure(apiv1.CodeNotFound, "known nodes: "+strings.Join(names, ", "),
			"cannot use %q as the backup host of %s: no such host", p.Pinned, p.Domain)
	}
	if st.Nodes[p.Pinned].Witness {
		return apiv1.Failure(apiv1.CodeConflict, "choose a host, or omit --backup",
			"%s is a witness, and cannot host guests", p.Pinned)
	}
	if p.Pinned == p.Primary {
		return apiv1.Failure(apiv1.CodeConflict, "choose another host, or omit --backup",
			"%s runs on %s, so its backup host must be a different one", p.Domain, p.Pinned)
	}
	return nil
}
