package api

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// useRestoredOptions gives a restored guest the options from its backup, as far as the request omits them. It leaves out
// the hosts and guests that this cluster cannot use, because the backup may be older than the cluster. It takes no
// consent to risks: a backup is not trusted, and the guest may now have other hosts and other storage.
func (a *admission) useRestoredOptions() (err error) {
	if a.info.Restored == nil {
		return nil
	}
	q, saved, primary := &a.q, a.info.Restored.ProtectRequest, a.p.Primary
	omits := func(keys ...string) bool {
		return !slices.ContainsFunc(keys, func(key string) bool { return slices.Contains(q.Explicit, key) })
	}
	usable := func(flag, value string, problem error) bool {
		if problem != nil {
			a.ofRestore = append(a.ofRestore, finding.Warn(finding.SetupDiffers,
				"--%s %s from the backup of %s is left out: %v", flag, shell.Arg(value), q.Domain, problem))
		}
		return problem == nil
	}

	if q.Backup == "" && omits("backup") && usable("backup", saved.Backup, a.checkRestoredPin(saved.Backup)) {
		q.Backup = saved.Backup
	}
	if q.Prefer == "" && omits("prefer") && usable("prefer", saved.Prefer, checkPrefer(a.st, saved.Prefer)) {
		q.Prefer = saved.Prefer
	}
	if len(q.After) == 0 && omits("after") {
		for _, name := range saved.After {
			after := core.Protection{Order: core.Order{Domain: q.Domain, After: []string{name}}}
			if usable("after", name, checkAfter(a.st, after)) {
				q.After = append(q.After, name)
			}
		}
	}

	listed := q.Explicit != nil // hamgr protect sends the defaults of the next two options.
	if omits("mode") && (q.Mode == "" || listed && q.Mode == core.Buffer) {
		q.Mode = cmp.Or(saved.Mode, q.Mode)
	}
	if omits("on_loss") && (q.OnLoss == "" || listed && q.OnLoss == core.OnLossStop) {
		q.OnLoss = cmp.Or(saved.OnLoss, q.OnLoss)
	}
	fill(&q.Input, saved.Input, omits("input"))
	fill(&q.AntiAffinity, saved.AntiAffinity, omits("anti_affinity"))
	fill(&q.AfterTimeoutMS, saved.AfterTimeoutMS, omits("after_timeout"))
	a.probeRestored = q.Probe == nil
	fill(&q.Probe, saved.Probe, omits("probe"))
	if q.EpochMS == 0 && q.MaxPause == 0 && omits("epoch", "max_pause") {
		q.EpochMS, q.MaxPause = saved.EpochMS, saved.MaxPause
	}
	if !q.CopyShared && !q.Overlay && omits("copy_shared", "overlay") {
		q.CopyShared, q.Overlay = saved.CopyShared, saved.Overlay
	}
	if len(q.Unbuffered) == 0 && omits("unbuffered") {
		q.Unbuffered = saved.Unbuffered
	}

	a.p, err = a.policyOf(*q, a.st)
	a.p.Primary, a.p.Autostart = primary, a.info.Restored.Autostart
	return err
}

// checkRestoredPin returns why the guest cannot keep its backup host. The loss of that host often led to the restore.
func (a *admission) checkRestoredPin(host string) error {
	pinned := a.p
	pinned.Pinned = host
	if err := checkPinned(a.st, pinned); err != nil || host == "" {
		return err
	}
	if down, _ := a.View().Dead(host); down {
		return fmt.Errorf("%s is down", host)
	}
	return nil
}

// fill replaces a zero value with saved, if it is zero because it was omitted.
func fill[T comparable](value *T, saved T, omitted bool) {
	if omitted && *value == *new(T) {
		*value = saved
	}
}
