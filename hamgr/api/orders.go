package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// unprotect ends a protection whatever it has come to: generation 0. Without ?force, mayUnprotect has to agree.
func (s *Server) unprotect(r *http.Request, p core.Protection, _ json.RawMessage) (any, error) {
	if !r.URL.Query().Has("force") {
		if err := s.mayUnprotect(r.Context(), p); err != nil {
			return nil, err
		}
	}
	err := s.agree(r.Context(), core.Command{Kind: core.Unprotect, Domain: p.Domain, Cause: s.byUser(r)})
	if err == nil && !p.Function && s.stateOf(p.Primary) == alive {
		// Wait until the host has released the guest's output, because the caller may stop its daemon next. The
		// protection has ended even if the host is too slow.
		ctx, cancel := context.WithTimeout(r.Context(), releaseTimeout)
		defer cancel()
		_, _ = s.host(p.Primary).Domain(ctx, p.Domain, s.Cluster.State().Index)
	}
	return p, err
}

const releaseTimeout = 10 * time.Second

// failover moves a domain to its backup: handed over by its primary at a checkpoint, so
// that nothing is lost, or at once, from the last one.
func (s *Server) failover(r *http.Request, p core.Protection, q apiv1.FailoverRequest) (any, error) {
	if p.Phase == core.Off {
		return s.start(r, p, q)
	}
	if q == (apiv1.FailoverRequest{}) && s.waitsForDependency(p) {
		return s.startWaiting(r, p)
	}
	if q.LoseNewer {
		p = s.awaitSpare(r.Context(), p)
	}
	spare := p.SpareAdvice() != "" && (q.LoseNewer || p.Spare.NotBooted != "")
	if dead, _ := s.View().Dead(p.Primary); p.Phase == core.Lost && p.Former == "" && !spare && !dead {
		return s.ordered(r, core.Command{Kind: core.Restart, Domain: p.Domain, Generation: p.Generation, Backup: p.Primary}) // from its own disks
	}
	if q.LoseNewer || p.Phase == core.Lost {
		return s.bootSpare(r, p, q)
	}
	if p.Phase != core.Protected {
		return nil, apiv1.Failure(apiv1.CodeConflict, "wait until hamgr status shows it as protected", "%s has no committed checkpoint to fail over to: it is %s", p.Domain, p.Phase)
	}
	if q.To != "" && q.To != p.Backup {
		return s.moveTo(r, p, q)
	}
	if state := s.stateOf(p.Backup); state != alive {
		return nil, apiv1.Failure(apiv1.CodeConflict, "see hamgr node list", "%s cannot move to its backup host: %s is %s", p.Domain, p.Backup, state)
	}
	c := core.Command{Kind: core.Move, Domain: p.Domain, Generation: p.Generation, Home: s.newHome(r, p.Backup)}
	if q.Now {
		c.Kind = core.FailOver
	}
	p, err := s.ordered(r, c)
	if errors.Is(err, core.ErrUnfenced) {
		return nil, apiv1.Failure("unfenced", "omit --now, so that the primary host hands the guest over", "cannot force %s off %s: output is not buffered in checkpoint mode, so both copies would be on the network", p.Domain, p.Primary)
	}
	return p, err
}

// moveTo has a guest move to a host without its replica. That host is asked before the present replica is given up.
func (s *Server) moveTo(r *http.Request, p core.Protection, q apiv1.FailoverRequest) (any, error) {
	st, there := s.Cluster.State(), p
	there.Pinned = q.To
	switch {
	case q.To == p.Primary:
		return nil, apiv1.Failure(apiv1.CodeConflict, "choose another host", "%s is already running on %s", p.Domain, q.To)
	case q.Now:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "omit the destination host", "only %s has a checkpoint of %s", p.Backup, p.Domain)
	case p.Pinned != "":
		return nil, apiv1.Failure(apiv1.CodeConflict, "run hamgr unprotect "+shell.Arg(p.Domain)+", then protect it without --backup", "%s cannot move to %s: its backup host is pinned to %s", p.Domain, q.To, p.Pinned)
	case p.Moving || p.Suspended:
		return nil, apiv1.Failure(apiv1.CodeConflict, "see hamgr explain "+shell.Arg(p.Domain), "%s is moving or suspended, and cannot get another replica now", p.Domain)
	}
	if err := checkPinned(st, there); err != nil {
		return nil, err
	}
	if backup, why := s.bestBackup(r.Context(), st, there); backup == "" {
		return nil, apiv1.Failure(apiv1.CodeRefused, "fix the problem, or choose another host", "%s cannot move to %s: %s", p.Domain, q.To, why)
	}
	c := core.Command{Kind: core.MoveTo, Domain: p.Domain, Generation: p.Generation, Backup: q.To, Home: s.newHome(r, q.To)}
	if st.CanSeed(p) && !q.NoSeed { // The leader proposes MoveTo once the seed is ready.
		c.Kind, c.Planned = core.Seed, true
	}
	return s.ordered(r, c)
}

// newHome is empty for a move that is only for a while, as those of hamgr chaos are.
func (s *Server) newHome(r *http.Request, host string) string {
	if !r.URL.Query().Has("home") {
		return ""
	}
	return s.Cluster.State().AsHome(host)
}

// ordered has the cluster agree on what somebody has ordered for a guest, and returns its protection after that.
func (s *Server) ordered(r *http.Request, c core.Command) (core.Protection, error) {
	c.Cause = s.byUser(r)
	if warning := s.Cluster.State().Protections[c.Domain].Spare.Warning(); warning != "" && c.Kind == core.BootSpare {
		c.Cause += "; " + warning
	}
	err := s.agree(r.Context(), c)
	return s.Cluster.State().Protections[c.Domain], err
}

// awaitSpare waits until a guest is given up whose host is dead, and it is known who has its disks: after a power cut that takes some seconds.
func (s *Server) awaitSpare(ctx context.Context, p core.Protection) core.Protection {
	ctx, cancel := context.WithTimeout(ctx, core.LostAfter+5*time.Second)
	defer cancel()
	for {
		dead, _ := s.View().Dead(p.Primary)
		if !dead || p.SpareAdvice() != "" || wait.Sleep(ctx, 100*time.Millisecond) != nil {
			return p
		}
		p = s.Cluster.State().Protections[p.Domain]
	}
}

// bootSpare has a lost guest booted from a stale copy of its disks, if its user has said that what is newer may be lost. Else it waits for
// the host that has the newest.
func (s *Server) bootSpare(r *http.Request, p core.Protection, q apiv1.FailoverRequest) (any, error) {
	switch advice, explain := p.SpareAdvice(), "see hamgr explain "+shell.Arg(p.Domain); {
	case !q.LoseNewer && (advice == "" || p.Spare.NotBooted == ""):
		return nil, apiv1.Failure(apiv1.CodeConflict, cmp.Or(advice, explain), "%s is lost, and its newest copy is on %s, which is %s", p.Domain, p.Primary, stateName(s.Liveness()[p.Primary]))
	case advice == "":
		return nil, apiv1.Failure(apiv1.CodeConflict, explain, "%s is %s, and has no stale replica to boot from", p.Domain, p.Phase)
	}
	if state := s.stateOf(p.Spare.Node); state != alive {
		return nil, apiv1.Failure(apiv1.CodeConflict, "see hamgr node list", "%s has the stale replica of %s, but is %s", p.Spare.Node, p.Domain, state)
	}
	c := core.Command{Kind: core.BootSpare, Domain: p.Domain, Generation: p.Generation, Backup: p.Spare.Node}
	if p.Former == p.Spare.Node {
		c.Spare = &p.Spare
	}
	c.LeavesNewer = p.Spare.NotBooted == "" && s.Cluster.State().KnowsDisks()
	return s.ordered(r, c)
}

func (s *Server) protection(r *http.Request) (core.Protection, error) {
	name := r.PathValue("domain")
	p, ok := s.Cluster.State().Protections[name]
	if !ok {
		return p, apiv1.Failure(apiv1.CodeNotFound, "run hamgr protect "+shell.Arg(name)+" to protect it, or hamgr status to list the protected guests", "%s is not protected", name)
	}
	return p, nil
}

// onGuest returns a handler that decodes the request, and calls h with the protection that find returns for it.
func onGuest[T any](
	find func(*http.Request) (core.Protection, error), h func(*http.Request, core.Protection, T) (any, error),
) handler {
	return taking(func(r *http.Request, q T) (any, error) {
		p, err := find(r)
		if err != nil {
			return nil, err
		}
		return h(r, p, q)
	})
}

// change gives a protection other options while it is in force. All are checked before the first is changed. Another mode is only asked
// for: the primary puts it in force.
func (s *Server) change(r *http.Request, q apiv1.ChangeRequest) (any, error) {
	p, err := s.protection(r)
	if err != nil {
		return nil, err
	}
	if q == (apiv1.ChangeRequest{}) {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "see hamgr protect --help", "no option to change was given for %s", p.Domain)
	}
	ctx, cancel := context.WithTimeout(r.Context(), preflightTimeout)
	defer cancel()
	o, err := s.options(p, q)
	if err != nil {
		return nil, err
	}
	if err := s.Cluster.State().Understood(core.Command{Options: &o, Mode: q.Mode}); err != nil {
		return nil, s.outcome(ctx, err)
	}
	if err := s.mayChangeMode(ctx, p, q.Mode); err != nil {
		return nil, err
	}
	if o.Alone != nil && !o.Alone.IsZero() && r.URL.Query().Has("keep-protectable") {
		if err := s.mayGiveUpReplica(ctx, p); err != nil {
			return nil, err
		}
	}
	if o != (core.Options{}) {
		if err := s.changeOptions(ctx, p, o, s.byUser(r)); err != nil {
			return nil, err
		}
	}
	if q.Mode != "" {
		if err := s.agree(ctx, core.Command{Kind: core.WantMode, Domain: p.Domain, Generation: p.Generation, Mode: q.Mode, Cause: s.byUser(r)}); err != nil {
			return nil, err
		}
	}
	return s.Cluster.State().Protections[p.Domain], nil
}

// mayChangeMode asks the guest's host where the replica would be of another kind, for which the guest may not be fit.
func (s *Server) mayChangeMode(ctx context.Context, p core.Protection, mode core.Mode) error {
	if mode == "" || mode == p.Mode || mode != core.ModeRestart && p.Mode != core.ModeRestart {
		return nil
	}
	info, err := s.host(p.Primary).Domain(ctx, p.Domain, 0)
	if err != nil {
		return err
	}
	p.Mode = mode
	return mayBeProtected(p, p.Primary, info)
}

// options are those of a request, checked together with those that stay.
func (s *Server) options(p core.Protection, q apiv1.ChangeRequest) (o core.Options, err error) {
	o = core.Options{OnLoss: q.OnLoss, AntiAffinity: q.AntiAffinity, After: q.After, AfterLimit: milliseconds(q.AfterTimeoutMS), Prefer: q.Prefer}
	if q.EpochMS != 0 || q.MaxPause != 0 {
		o.Epoch, o.MaxPause = s.epochs(q.EpochMS, q.MaxPause)
	}
	if q.Mode != "" {
		p.Mode = q.Mode
	}
	if q.SoloSeconds != nil {
		if o.Alone, err = aloneFor(*q.SoloSeconds); err != nil {
			return o, err
		}
	}
	p = p.With(o)
	err = checkOptions(p)
	if q.After != nil {
		err = cmp.Or(err, checkAfter(s.Cluster.State(), p))
	}
	if q.Prefer != nil {
		err = cmp.Or(err, checkPrefer(s.Cluster.State(), p.Prefer))
	}
	if err != nil {
		return o, err
	}
	if q.Probe == nil {
		return o, checkProbe(p.Probe, p.Epoch)
	}
	if o.Probe = new(core.Probe); q.Probe.URL != "" {
		*o.Probe, err = probeOf(q.Probe, p.Epoch)
	}
	return o, err
}

func aloneFor(seconds int) (until *time.Time, err error) {
	if seconds == 0 {
		return new(time.Time), nil
	}
	if seconds < 0 || seconds > int(core.AloneAtMost/time.Second) {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "repeat the command when the time is up, or run hamgr unprotect", "replication can be paused for at most %s", core.AloneAtMost)
	}
	return new(time.Now().Add(time.Duration(seconds) * time.Second)), nil
}

// changeOptions has the guest's host answer for what it is needed for, as protect does.
func (s *Server) changeOptions(ctx context.Context, p core.Protection, o core.Options, by string) (err error) {
	c := core.Command{Kind: core.Change, Domain: p.Domain, Generation: p.Generation, Options: &o, Cause: inWords(o) + ", " + by}
	if o.Probe != nil {
		if err := s.tryProbe(ctx, p.With(o)); err != nil {
			return err
		}
	}
	if o.OnLoss == core.OnLossRestart && p.OnLoss != core.OnLossRestart {
		if c.Definition, err = s.host(p.Primary).Definition(ctx, p.Domain); err != nil {
			return err
		}
	}
	if err := s.agree(ctx, c); err != nil || o.Probe == nil || p.ProbeFailed == "" {
		return err
	}
	return s.agree(ctx, core.Command{Kind: core.ProbePassed, Domain: p.Domain, Generation: p.Generation, Cause: "its probe was changed, " + by})
}

// inWords is for hamgr events, which say who has ordered what.
func inWords(o core.Options) string {
	var list []string
	if o.Epoch != 0 {
		list = append(list, fmt.Sprintf("epoch %v, max-pause %d%%", o.Epoch, o.MaxPause))
	}
	if o.OnLoss != "" {
		list = append(list, "on-loss "+string(o.OnLoss))
	}
	if o.Probe != nil {
		list = append(list, "probe "+cmp.Or(o.Probe.URL, "none"))
	}
	if o.AntiAffinity != nil {
		list = append(list, "anti-affinity "+cmp.Or(*o.AntiAffinity, "none"))
	}
	if o.After != nil {
		list = append(list, "after "+cmp.Or(strings.Join(*o.After, " and "), "none"))
	}
	if o.AfterLimit != 0 {
		list = append(list, "after-timeout "+o.AfterLimit.String())
	}
	if o.Prefer != nil {
		list = append(list, "prefer "+cmp.Or(*o.Prefer, "none"))
	}
	if o.Alone != nil && o.Alone.IsZero() {
		list = append(list, "replication is about to resume")
	} else if o.Alone != nil {
		list = append(list, "replication paused until "+o.Alone.Format(time.RFC3339))
	}
	return strings.Join(list, ", ")
}
