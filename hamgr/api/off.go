package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// findToProtect is find, and also takes a guest that is off. All hosts must have answered then, or it might run on one of them.
func (s *Server) findToProtect(ctx context.Context, st core.State, name string) (string, apiv1.DomainInfo, error) {
	node, info, err := s.find(ctx, st, name)
	if !isCode(err, apiv1.CodeConflict) || !st.Knows(core.ShutDown) {
		return node, info, err
	}
	all, skipped := s.ask(ctx, st, name)
	all = slices.DeleteFunc(all, func(f found) bool { return isCode(f.Err, apiv1.CodeNotFound) })
	if len(skipped) > 0 || slices.ContainsFunc(all, func(f found) bool { return f.Err != nil || f.Info.WhenOff == nil }) {
		return node, info, err
	}
	if last, known := st.Ended[name]; known { // other hosts may have its definitions of former times
		all = slices.DeleteFunc(all, func(f found) bool { return f.Info.UUID == last.UUID && f.Node != last.Primary })
	}
	if len(all) != 1 {
		return node, info, err
	}
	if _, _, member := st.MemberOf(all[0].Info.UUID); member {
		return node, info, err
	}
	return all[0].Node, all[0].Info, nil
}

// assignedWithin bounds the wait for the backup of a guest that has just been started.
const assignedWithin = 8 * time.Second

// protectAgain answers a request for a guest that has been off as earlier releases did, in which a shutdown ended the protection:
// scripts protect a guest after each start. Options other than the defaults are changed.
func (s *Server) protectAgain(r *http.Request, q apiv1.ProtectRequest, p core.Protection) (any, error) {
	otherInput := q.Input != nil && *q.Input != p.Input
	otherBackup := q.Backup != "" && q.Backup != p.Pinned && (p.Pinned == "" || q.Backup != p.Primary) // after a failover the two have changed places
	otherCopy := q.CopyShared && !p.CopyShared
	if otherInput || otherBackup || otherCopy || p.Phase == core.Lost {
		_, err := s.order(q, s.Cluster.State())
		return nil, err
	}
	if err := s.askAboutOlderDisks(r, p, q.LoseNewer); err != nil {
		return nil, err
	}
	change := apiv1.ChangeRequest{EpochMS: q.EpochMS, MaxPause: q.MaxPause, Probe: q.Probe, AfterTimeoutMS: q.AfterTimeoutMS}
	if len(q.After) > 0 {
		change.After = &q.After
	}
	if q.Prefer != "" {
		change.Prefer = &q.Prefer
	}
	if q.Mode != p.Mode && q.Mode != core.Buffer {
		change.Mode = q.Mode
	}
	if q.OnLoss != p.OnLoss && q.OnLoss != core.OnLossStop {
		change.OnLoss = q.OnLoss
	}
	if q.AntiAffinity != "" && q.AntiAffinity != p.AntiAffinity {
		change.AntiAffinity = &q.AntiAffinity
	}
	if !p.Alone.IsZero() {
		change.SoloSeconds = new(0)
	}
	if change != (apiv1.ChangeRequest{}) {
		r.SetPathValue("domain", p.Domain)
		if _, err := s.change(r, change); err != nil {
			return nil, err
		}
	}
	if p = s.awaitBackup(r.Context(), p); p.Backup == "" && p.Phase != core.Off {
		e, _ := core.Explain(s.Cluster.State(), s.View(), p.Domain)
		return nil, apiv1.Failure(apiv1.CodeRefused, "hamgr will retry; see hamgr explain "+shell.Arg(p.Domain), "%s is %s: %s", p.Domain, p.Phase, e.Next)
	}
	return apiv1.Protected{Protection: p}, nil
}

// askAboutOlderDisks refuses a guest that was started from older disks than its newest, unless somebody accepts that.
func (s *Server) askAboutOlderDisks(r *http.Request, p core.Protection, loseNewer bool) error {
	if p.Phase == core.Protected || s.stateOf(p.Primary) != alive {
		return nil
	}
	disks, err := s.newestDisks(r.Context(), s.Cluster.State(), p.Primary, apiv1.DomainInfo{Name: p.Domain, Disks: p.Disks}, loseNewer)
	if err != nil || !disks.RunsOlder() {
		return err
	}
	c := core.Command{Kind: core.DisksNewest, Domain: p.Domain, Generation: p.Generation, LeavesNewer: true, Cause: s.byUser(r)}
	if err := s.agree(r.Context(), c); err != nil { // first, so that nobody deletes the newer ones
		return err
	}
	_, err = s.host(p.Primary).Disks(r.Context(), p.Domain, &apiv1.DisksRequest{KeepOlder: true})
	return err
}

// awaitBackup returns the protection once it has a backup, or at once if the guest is off.
func (s *Server) awaitBackup(ctx context.Context, p core.Protection) core.Protection {
	ctx, cancel := context.WithTimeout(ctx, assignedWithin)
	defer cancel()
	off := s.isOff(ctx, p)
	for {
		p = s.Cluster.State().Protections[p.Domain]
		if off || p.Backup != "" || wait.For(ctx, leaderPoll) != nil {
			return p
		}
	}
}

// isOff asks the host, too, which reports a start a moment late.
func (s *Server) isOff(ctx context.Context, p core.Protection) bool {
	if p.Phase != core.Off || s.stateOf(p.Primary) != alive {
		return p.Phase == core.Off
	}
	info, err := s.host(p.Primary).Domain(ctx, p.Domain, 0)
	return err != nil || !info.Running
}

// start has a guest that is off started on its host. If that is down, the guest is booted from its replica.
func (s *Server) start(r *http.Request, p core.Protection, q apiv1.FailoverRequest) (any, error) {
	view := s.View()
	dead, why := view.Dead(p.Primary)
	switch {
	case !dead:
		if _, err := s.host(p.Primary).Domain(r.Context(), p.Domain, 0); err != nil { // it may have died a moment ago, and the guest would be lost with it
			return nil, fmt.Errorf("%s is off on %s: %w", p.Domain, p.Primary, err)
		}
		return s.ordered(r, core.Command{Kind: core.Start, Domain: p.Domain, Generation: p.Generation})
	case view.HostSilence(p.Primary) == 0: // anybody may have started the guest there
		return nil, apiv1.Failure(apiv1.CodeConflict, "start hamgr on "+p.Primary+", or run virsh start "+shell.Arg(p.Domain)+" there", "%s is off on %s, which is up: %s", p.Domain, p.Primary, why)
	case p.Spare.Node == "" || !p.Spare.Complete && !q.LoseNewer:
		return nil, apiv1.Failure(apiv1.CodeConflict, p.OffAdvice(), "%s is off, and its newest disks are on %s: %s", p.Domain, p.Primary, why)
	case s.stateOf(p.Spare.Node) != alive:
		return nil, apiv1.Failure(apiv1.CodeConflict, "see hamgr node list", "%s has the replica of %s, but is %s", p.Spare.Node, p.Domain, s.stateOf(p.Spare.Node))
	}
	// The disks on its host stay: nobody here knows what was written to them since that host was last heard.
	return s.ordered(r, core.Command{Kind: core.BootSpare, Domain: p.Domain, Generation: p.Generation, Backup: p.Spare.Node, LeavesNewer: true})
}
