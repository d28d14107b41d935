package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/internal/qemuversion"
)

// planning predicts a drain, a move or a balance on the leader. It asks the hosts the questions that the leader will ask,
// and lets core.Planner run the leader's rules on their answers. It changes nothing.
type planning struct {
	apiv1.Work
	st       core.State
	view     core.View
	status   apiv1.Status
	previews map[string]apiv1.MovePreview // by guest
}

func (s *Server) plan(r *http.Request, q apiv1.Work) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), preflightTimeout)
	defer cancel()
	st, err := s.caughtUp(ctx)
	if err != nil {
		return nil, err
	}
	w := &planning{Work: q, st: st, view: s.View(), status: s.ownStatus(), previews: map[string]apiv1.MovePreview{}}
	if err := w.validate(); err != nil {
		return nil, err
	}
	var mu sync.Mutex // guards w.previews
	eachGuest(st, func(p core.Protection) {
		to := w.destination(p)
		if to == "" || p.Phase == core.Off || p.Phase == core.Lost {
			return
		}
		s.askCandidates(ctx, st, p)
		if to != p.Primary && p.Disks {
			preview, err := s.host(p.Primary).PreviewMove(ctx, p.Domain, to)
			if err != nil && p.Mode == core.ModeRestart {
				preview.Reboot = "hamgr cannot tell whether it can be migrated live: " + err.Error()
			}
			mu.Lock()
			defer mu.Unlock()
			w.previews[p.Domain] = preview
		}
	})
	plans := append([]core.GuestPlan{}, w.run()...)
	for i := range plans {
		w.addCosts(&plans[i])
	}
	return plans, nil
}

func (w *planning) validate() error {
	if kinds := []bool{w.Drain != "", w.Move != "", w.Balance}; len(slices.DeleteFunc(kinds, func(set bool) bool { return !set })) != 1 {
		return apiv1.Failure(apiv1.CodeBadRequest, "", "a plan needs exactly one of drain, move and balance")
	}
	if host := cmp.Or(w.Drain, w.To); host != "" && w.st.Nodes[host].Name == "" {
		return unknownNode(host)
	}
	for _, name := range append(w.Guests, w.Move) {
		if _, err := w.status.Guest(name); name != "" && err != nil {
			return err
		}
	}
	return nil
}

// destination returns where the work would take a guest, or "" if it does not affect the guest.
func (w *planning) destination(p core.Protection) string {
	switch {
	case w.Drain == p.Primary, w.Move == p.Domain:
		return cmp.Or(w.To, p.Backup, p.Primary)
	case w.Drain != "" && w.Drain == p.Backup:
		return p.Primary
	case w.Balance && p.HomeHost() != p.Primary && (len(w.Guests) == 0 || slices.Contains(w.Guests, p.Domain)):
		return p.HomeHost()
	}
	return ""
}

func (w *planning) run() []core.GuestPlan {
	switch {
	case w.Drain != "":
		return w.planner().Drain(core.Node{Name: w.Drain, Leaving: w.UntilRestart, NoSeed: w.NoSeed})
	case w.Move != "":
		return []core.GuestPlan{w.planner().Move(w.Move, w.destination(w.st.Protections[w.Move]), w.NoSeed)}
	}
	return w.balance(map[string]string{})
}

// balance plans the moves to the preferred hosts. refused has the guests that are known to stay. If another one turns out
// to stay, it plans again, because that guest may keep a member of its anti-affinity group from moving.
func (w *planning) balance(refused map[string]string) (plans []core.GuestPlan) {
	var guests []core.Protection
	for _, p := range w.status.Protections {
		if w.destination(p.Protection) == "" { // It still counts for anti-affinity.
			p.Prefer, p.Home = "", ""
		}
		guests = append(guests, p.Protection)
	}
	planner := w.planner()
	for _, move := range core.BalanceExcept(guests, func(string) bool { return true }, refused) {
		plan := core.GuestPlan{Domain: move.Domain, From: move.From, To: move.To, Stays: move.Obstacle}
		if plan.Stays == "" {
			if plan = planner.Move(move.Domain, move.To, w.NoSeed); plan.Stays != "" {
				refused[move.Domain] = plan.Stays
				return w.balance(refused)
			}
		}
		plans = append(plans, plan)
	}
	return plans
}

// planner adds to the hosts' answers that a guest which has moved runs on the QEMU of its new host.
func (w *planning) planner() *core.Planner {
	installed := map[string]string{}
	for _, n := range w.status.Nodes {
		installed[n.Name] = cmp.Or(n.Room, &apiv1.Room{}).QEMUVersion
	}
	v := w.view
	v.Unfit = func(p core.Protection, node string) (string, bool) {
		moved := p.Primary != w.st.Protections[p.Domain].Primary
		if moved && p.Mode != core.ModeRestart && qemuversion.Newer(installed[p.Primary], installed[node]) {
			return "its QEMU is older than that of " + p.Primary, true
		}
		return w.view.Unfit(p, node)
	}
	planner := core.NewPlanner(w.st, v)
	planner.CopiedInFull = map[string]bool{}
	for name, preview := range w.previews {
		planner.CopiedInFull[name] = preview.FromDevice
	}
	return planner
}

// addCosts adds what the guest's hosts have measured. The estimates are missing while its backup host has not reported.
func (w *planning) addCosts(plan *core.GuestPlan) {
	p, _ := w.status.Guest(plan.Domain)
	preview := w.previews[plan.Domain]
	if plan.To != plan.From && plan.Stays == "" {
		plan.Reboot = preview.Reboot
	}
	for i := range plan.Copies {
		c := &plan.Copies[i]
		if c.Disks = c.Disks || c.Host == plan.From && preview.OwnImages; c.Disks {
			plan.CopyBytes += cmp.Or(p.Stats, &apiv1.Stats{}).ReplicaDisk
		}
		if !c.Seed && p.Mode != core.ModeRestart {
			plan.CopyBytes += p.Memory
		}
		if !c.Seed && plan.NoReplica == "" {
			plan.ExposedSeconds += int(p.SyncTime(c.Disks).Round(time.Second).Seconds())
		}
	}
}
