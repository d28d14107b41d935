package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// planning predicts a drain, a move or a balance on the leader. It asks the hosts the questions that the leader will
// ask, and lets core.Planner run the leader's rules on their answers. It changes nothing.
type planning struct {
	apiv1.Work
	st       core.State
	view     core.View
	status   apiv1.Status
	guests   map[string]apiv1.ProtectionStatus // those of status, by name
	previews map[string]preview                // by guest
	syncs    map[string]time.Duration          // see lastSyncs
}

// preview is what a guest's host says about a move to another host.
type preview struct {
	apiv1.MovePreview
	to string
}

func (s *Server) plan(r *http.Request, q apiv1.Work) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), preflightTimeout)
	defer cancel()
	return s.predict(ctx, q, false)
}

// predict returns what the work would do to each guest that it affects. For reuseProofs, see testStarts.
func (s *Server) predict(ctx context.Context, q apiv1.Work, reuseProofs bool) ([]core.GuestPlan, error) {
	st, err := s.caughtUp(ctx)
	if err != nil {
		return nil, err
	}
	st = st.WithoutRemovedHosts()
	w := &planning{
		Work: q, st: st, view: s.View(), status: s.ownStatus(), syncs: lastSyncs(st),
		guests: map[string]apiv1.ProtectionStatus{}, previews: map[string]preview{},
	}
	for _, p := range w.status.Protections {
		w.guests[p.Domain] = p
	}
	if err := w.validate(); err != nil {
		return nil, err
	}
	if p := st.Protections[q.Move]; p.Phase == core.Off {
		if to, err := s.rules().MoveOff(p, q.To); err != nil {
			return []core.GuestPlan{{Domain: p.Domain, From: p.Primary, To: to, Off: true, Stays: apiv1.AsError(err).Message}}, nil
		}
	}

	s.preview(ctx, w, func(p core.Protection) string {
		to := w.destination(p)
		if p.Phase == core.Off || p.Phase == core.Lost || to == p.Primary && w.Drain != p.Primary {
			return ""
		}
		return to // For a guest without a backup host, this finds the causes of a reboot that hold for all hosts.
	})
	var plans []core.GuestPlan
	asking := s.newInquiry(st, func(name string) (core.Protection, bool) {
		p := st.Protections[name]
		return p, w.destination(p) != "" && p.Phase != core.Lost
	})
	asking.reuseProofs = reuseProofs
	asking.settle(ctx, w.view, func(v core.View) {
		w.view = v
		plans = append([]core.GuestPlan{}, w.run()...)
	})

	// Only the plan tells where a guest goes that has no replica yet, or that gets another one first.
	others := map[string]string{}
	for _, plan := range plans {
		if plan.To != plan.From && plan.To != w.previews[plan.Domain].to && plan.Stays == "" && !plan.Off {
			others[plan.Domain] = plan.To
		}
	}
	s.preview(ctx, w, func(p core.Protection) string { return others[p.Domain] })

	if q.Drain == "" {
		// A request that does not accept the loss of the replica waits for the result. A mere plan does not.
		busy := s.proveAfterHandovers(ctx, st, plans, reuseProofs)
		if busy != nil && reuseProofs && !q.Allowed.For(q.Move).NoReplica {
			return nil, busy
		}
	}
	for i := range plans {
		if !plans[i].Off {
			w.addReboot(&plans[i])
			w.addCosts(&plans[i])
		}
	}
	core.AddBrokenStartOrder(st, plans)
	return plans, nil
}

// preview asks the guests' hosts about their moves. destination returns "" to skip a guest.
func (s *Server) preview(ctx context.Context, w *planning, destination func(core.Protection) string) {
	var all errgroup.Group
	all.SetLimit(guestsAtOnce)
	answers := map[string]*preview{}
	for _, p := range w.st.Protections {
		to := destination(p)
		if to == "" || !p.Disks && p.Mode != core.ModeRestart {
			continue
		}
		answer, host, name, restarts := &preview{to: to}, p.Primary, p.Domain, p.Mode == core.ModeRestart
		answers[name] = answer
		all.Go(func() (err error) {
			if answer.MovePreview, err = s.host(host).PreviewMove(ctx, name, to); err != nil && restarts {
				answer.Reboot = "hamgr cannot tell whether it can be migrated live: " + err.Error()
			}
			return nil
		})
	}
	_ = all.Wait() // No function returns an error.
	for name, answer := range answers {
		w.previews[name] = *answer
	}
}

func (w *planning) validate() error {
	kinds := []bool{w.Drain != "", w.Move != "", w.Balance}
	if len(slices.DeleteFunc(kinds, func(set bool) bool { return !set })) != 1 {
		return apiv1.Failure(apiv1.CodeBadRequest, "", "a plan needs exactly one of drain, move and balance")
	}
	if host := cmp.Or(w.Drain, w.To); host != "" && w.st.Nodes[host].Name == "" {
		return unknownNode(host)
	}
	for _, name := range append(w.Guests, w.Move) {
		if _, known := w.guests[name]; name != "" && !known {
			_, err := w.status.Guest(name)
			return err
		}
	}
	return nil
}

// destination returns where the work would take a guest, or "" if it does not affect the guest.
func (w *planning) destination(p core.Protection) string {
	switch {
	case w.Drain == p.Primary, w.Move == p.Domain:
		return cmp.Or(w.To, w.st.ReplicaHost(p), p.Primary)
	case w.Drain != "" && w.Drain == w.st.ReplicaHost(p):
		return p.Primary
	case w.Balance && p.HomeHost() != p.Primary && (len(w.Guests) == 0 || slices.Contains(w.Guests, p.Domain)):
		return p.HomeHost()
	}
	return ""
}

func (w *planning) run() []core.GuestPlan {
	switch {
	case w.Drain != "":
		return w.planner().Drain(core.Node{
			Name: w.Drain, Leaving: w.UntilRestart, NoSeed: w.NoSeed, KeepStopped: w.KeepStopped,
		})
	case w.Move != "":
		return []core.GuestPlan{w.planner().Move(w.Move, w.destination(w.st.Protections[w.Move]), w.NoSeed)}
	}
	return w.balance()
}

// balance plans the moves to the preferred hosts. If a member of an anti-affinity group turns out to stay, it plans
// again, because that guest may keep another member from moving.
func (w *planning) balance() (plans []core.GuestPlan) {
	var guests []core.Protection
	for _, p := range w.status.Protections {
		if w.destination(p.Protection) == "" { // It still counts for anti-affinity.
			p.Prefer, p.Home, p.KeptHome = "", "", ""
		}
		guests = append(guests, p.Protection)
	}

	refused := map[string]string{}
	for again := true; again; {
		planner := w.planner()
		plans, again = nil, false
		for _, move := range core.BalanceExcept(guests, func(string) bool { return true }, refused) {
			plan := core.GuestPlan{Domain: move.Domain, From: move.From, To: move.To, Stays: move.Obstacle, Off: move.Off}
			if plan.Stays == "" {
				plan = planner.Move(move.Domain, move.To, w.NoSeed)
				refused[move.Domain] = plan.Stays
				again = again || plan.Stays != "" && w.guests[move.Domain].AntiAffinity != ""
			}
			plans = append(plans, plan)
		}
	}
	return plans
}

// planner adds to the hosts' answers that a guest which has moved runs on the QEMU of its new host.
func (w *planning) planner() *core.Planner {
	installed := map[string]string{}
	for _, n := range w.status.Nodes {
		installed[n.Name] = cmp.Or(n.Room, &apiv1.Room{}).QEMUVersion
	}
	v := w.view.WithInstalledQEMU(w.st, func(host string) string { return installed[host] })
	planner := core.NewPlanner(w.st, v)
	planner.Allowed = w.Allowed
	planner.CopiedInFull = map[string]bool{}
	for name, preview := range w.previews {
		planner.CopiedInFull[name] = preview.FromDevice
	}
	return planner
}

// addReboot announces the reboot of a guest that leaves its host. A guest that stays on a drained host counts too,
// because the drain moves it as soon as it can.
func (w *planning) addReboot(plan *core.GuestPlan) {
	if plan.From == w.Drain || plan.To != plan.From && plan.Stays == "" {
		plan.Reboot = cmp.Or(w.previews[plan.Domain].Reboot, w.guests[plan.Domain].NeedsReboot)
	}
}
