package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file implements hamgr stop --all and hamgr start --all. Each guest has a goroutine, which waits for its turn and
// then sends the same requests as the commands for one guest. The cluster stores nothing about the whole operation, so
// it can be interrupted, repeated, or run on several hosts at the same time.

const (
	// allTimeout is the default for how long each guest may take.
	allTimeout = 5 * time.Minute
	// obstacleGrace is how long an obstacle may last. It allows for an election or a failover.
	obstacleGrace = 15 * time.Second
	// maxDependencyWait is more than the longest --after-timeout.
	maxDependencyWait = 25 * time.Hour
	// finalWritesWait is how long the replicas may take to receive the last writes of the stopped guests.
	finalWritesWait = 10 * time.Second
	// requestsPerHost limits the simultaneous requests for the guests of one host. A host that hangs delays no other.
	requestsPerHost = 4
)

// The values of guestOutcome.Result.
const (
	outcomeStopped        = "stopped"
	outcomeStarted        = "started"
	outcomeAlreadyStopped = "already-stopped"
	outcomeAlreadyRunning = "already-running"
	outcomeSkipped        = "skipped"
	outcomeFailed         = "failed"
)

// guestOutcome is the result for one guest.
type guestOutcome struct {
	Domain string       `json:"domain"`
	Node   string       `json:"node"`
	Result string       `json:"result"`
	Error  *apiv1.Error `json:"error,omitempty"`
}

// guestTask is the work for one guest. Other goroutines may read its outcome once done is closed.
type guestTask struct {
	guestOutcome
	follows []*guestTask // the guests whose turn comes first
	done    chan struct{}

	acted     bool       // the guest was not yet as wanted
	request   core.Power // the stop that was sent
	requested bool
	startedAs uint64 // the generation of the start that was sent
}

// obstacle is an error that may pass, such as an unreachable host.
type obstacle struct{ error }

func (o obstacle) Unwrap() error { return o.error }

// mayPass marks the error of a request as an obstacle, if a later attempt could succeed.
func mayPass(err error) error {
	if code := command.ExitCode(err); code == command.ExitConflict || code == command.ExitUnreachable {
		return obstacle{err}
	}
	return err
}

// powerAll is one run of hamgr stop --all or hamgr start --all.
type powerAll struct {
	app     *app
	do      func(ctx context.Context, method, path string, in, out any) error
	stops   bool
	force   bool
	timeout time.Duration // for each guest

	slots sync.Map // by host: a channel with an element for each request in progress

	printing sync.Mutex
	printed  map[string]bool

	reading sync.Mutex // guards view
	view    siteView
}

// siteView is what the cluster and the hosts' libvirt report at one time.
type siteView struct {
	apiv1.Status
	guests []apiv1.HostGuest // of the hosts that have responded
	asked  time.Time
	err    error

	// Each guest consults each view, so it must not have to search.
	positions map[string]int  // in Protections, by guest
	running   map[string]bool // the protected guests that libvirt reports as running
}

// index fills positions and running.
func (v *siteView) index() {
	v.positions, v.running = map[string]int{}, map[string]bool{}
	for i := range v.Protections {
		v.positions[v.Protections[i].Domain] = i
	}
	for _, g := range v.guests {
		v.running[g.Domain] = v.running[g.Domain] || g.Protected && g.Running
	}
}

// Guest is apiv1.Status.Guest, in constant time.
func (v siteView) Guest(name string) (apiv1.ProtectionStatus, error) {
	if i, ok := v.positions[name]; ok {
		return v.Protections[i], nil
	}
	return v.Status.Guest(name)
}

// addAllFlag lets a command take --all instead of one guest.
func addAllFlag(c *cobra.Command, all *bool, usage string) {
	c.Flags().BoolVarP(all, "all", "a", false, usage)
	c.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case !*all:
			return cobra.ExactArgs(1)(cmd, args)
		case len(args) > 0:
			return errors.New("specify a guest or --all, but not both")
		}
		return nil
	}
}

func (a *app) stopAll(cmd *cobra.Command, o powerOptions) error {
	if o.cancel || !o.wait {
		return apiv1.Failure(apiv1.CodeBadRequest, "", "--all cannot be combined with --cancel or --wait=false")
	}
	question := "All protected guests of the cluster will be shut down."
	if o.force {
		question = "All protected guests of the cluster will lose power, and everything that they have not saved."
	}
	if err := command.Confirm(cmd, "%s", question); err != nil {
		return err
	}
	return (&powerAll{app: a, do: a.quietClient().Do, stops: true, force: o.force, timeout: o.timeout}).run(cmd.Context())
}

func (a *app) startAll(cmd *cobra.Command, q apiv1.FailoverRequest, limit time.Duration) error {
	if q.LoseNewer {
		return apiv1.Failure(apiv1.CodeBadRequest, "decide that for each guest, with hamgr start GUEST",
			"--all cannot be combined with --lose-newer-writes")
	}
	r := &powerAll{app: a, do: a.quietClient().Do, timeout: allTimeout}
	if cmd.Flags().Changed("timeout") {
		r.timeout = limit
	}
	return r.run(cmd.Context())
}

// quietClient returns a client that does not warn about stale responses, for a caller that never acts on them.
func (a *app) quietClient() *client.Client {
	c := a.Client()
	c.OnStale = nil
	return c
}

func (r *powerAll) run(ctx context.Context) error {
	r.printed = map[string]bool{}
	var tasks []*guestTask
	err := r.poll(ctx, r.timeout, func(ctx context.Context, v siteView) (done bool, err error) {
		tasks, err = r.plan(ctx, v)
		return true, err
	})
	if err != nil {
		return err
	}

	var all sync.WaitGroup
	for _, t := range tasks {
		all.Go(func() {
			defer close(t.done)
			if err := r.carryOut(ctx, t); err != nil {
				t.Result, t.Error = cmp.Or(t.Result, outcomeFailed), apiv1.AsError(err)
			}
			if ctx.Err() == nil {
				r.say("%s: %s", t.Domain, t.Result)
			}
		})
	}
	all.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if r.stops {
		r.finishStop(ctx, tasks)
	}
	return r.report(tasks)
}

// plan returns a task for each guest, in the order of their turns.
func (r *powerAll) plan(ctx context.Context, v siteView) (tasks []*guestTask, err error) {
	var groups []apiv1.ScaleGroup
	if len(v.ScaleGroups) > 0 {
		if err := r.do(ctx, http.MethodGet, "/v1/scale-groups", nil, &groups); err != nil {
			return nil, mayPass(err)
		}
	}
	inGroup := map[string]bool{} // A group starts and stops its members, and a stop would end their protection.
	for _, g := range groups {
		for _, m := range g.Members {
			inGroup[m.Domain] = true
		}
	}

	var names []string
	byName, after := map[string]*guestTask{}, map[string][]string{}
	for _, p := range v.Protections {
		if !p.Function && !inGroup[p.Domain] {
			names, after[p.Domain] = append(names, p.Domain), p.After
			byName[p.Domain] = &guestTask{
				guestOutcome: guestOutcome{Domain: p.Domain, Node: p.Primary}, done: make(chan struct{}),
			}
		}
	}
	if names, err = core.StartOrder(names, func(guest string) []string { return after[guest] }); err != nil {
		return nil, err
	}
	for _, name := range names {
		t := byName[name]
		tasks = append(tasks, t)
		for _, other := range after[name] {
			switch dependency := byName[other]; {
			case dependency == nil:
			case r.stops:
				dependency.follows = append(dependency.follows, t)
			default:
				t.follows = append(t.follows, dependency)
			}
		}
	}
	if r.stops {
		slices.Reverse(tasks)
	}
	return tasks, nil
}

// carryOut waits for the guest's turn, and stops or starts it. A stop continues after the failure of an earlier guest,
// because the power may be about to end.
func (r *powerAll) carryOut(ctx context.Context, t *guestTask) error {
	for _, other := range t.follows {
		<-other.done
	}
	step, verb, advice := r.stopStep, "stop", "it may still do so; look at hamgr console, or use --force"
	if !r.stops {
		step, verb, advice = r.startStep, "start", command.SeeExplain(t.Domain)
		if err := r.awaitDependencies(ctx, t); err != nil {
			return err
		}
	}
	err := r.poll(ctx, r.timeout, func(ctx context.Context, v siteView) (bool, error) {
		p, err := v.Guest(t.Domain)
		if err != nil {
			return false, err
		}
		t.Node = p.Primary
		err = step(ctx, t, p, v)
		return t.Result != "", err
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return apiv1.Failure(apiv1.CodeFailed, advice, "%s did not %s within %v", t.Domain, verb, r.timeout).
			About(t.Domain)
	}
	return err
}

// stopStep takes the next step towards stopping a guest. It sets t.Result when the guest is off.
func (r *powerAll) stopStep(ctx context.Context, t *guestTask, p apiv1.ProtectionStatus, v siteView) error {
	startIsDue := p.Phase == core.Off && (p.Booted || p.Power.Pending())
	aboutToStart := startIsDue || p.Phase == core.Lost && p.Restarts()
	switch {
	case p.Phase != core.Off && !v.hostIsUp(p.Primary):
		return obstacle{apiv1.Failure(apiv1.CodeUnreachable, command.SeeExplain(p.Domain),
			"%s may still be running, because its host %s is unreachable", p.Domain, p.Primary).About(p.Domain)}
	case p.Phase == core.Lost && t.requested && !aboutToStart:
		return apiv1.Failure(apiv1.CodeFailed, command.SeeExplain(p.Domain), "%s is lost: %s", p.Domain, p.Reason).
			About(p.Domain)
	case isDown(p) && !v.runs(p) && (!aboutToStart || !v.hostIsUp(p.Primary)):
		t.succeed(outcomeStopped, outcomeAlreadyStopped)
	case isDown(p), p.Phase == core.Recovering, p.Moving:
		r.say("%s: waiting until it has started or moved", p.Domain)
	case t.requested && p.Power.Is(t.request) && p.Power.Abandoned != "":
		return apiv1.Failure(apiv1.CodeFailed, command.SeeExplain(p.Domain),
			"the stop of %s was abandoned: %s", p.Domain, p.Power.Abandoned).About(p.Domain)
	case !t.requested:
		r.say("%s: stopping on %s", p.Domain, p.Primary)
		now, err := r.send(ctx, p, "/stop", apiv1.PowerRequest{Force: r.force})
		t.acted, t.requested, t.request = true, err == nil, now.Power
		return mayPass(err)
	}
	return nil
}

// startStep takes the next step towards starting a guest. It sets t.Result when the guest runs.
func (r *powerAll) startStep(ctx context.Context, t *guestTask, p apiv1.ProtectionStatus, v siteView) error {
	switch {
	case !v.hostIsUp(p.Primary): // Only the operator can tell that the guest is not running there.
		return obstacle{apiv1.Failure(apiv1.CodeUnreachable,
			"start that host and repeat the command; if it stays down, run hamgr start "+shell.Arg(p.Domain),
			"%s was not started, because its host %s is unreachable", p.Domain, p.Primary).About(p.Domain)}
	case v.isUp(p):
		t.succeed(outcomeStarted, outcomeAlreadyRunning)
	case t.requested && isDown(p) && p.Generation >= t.startedAs:
		return apiv1.Failure(apiv1.CodeFailed, command.SeeExplain(p.Domain),
			"%s is %s: %s", p.Domain, p.Phase, p.Reason).About(p.Domain)
	case t.requested:
	case isDown(p):
		r.say("%s: starting on %s", p.Domain, p.Primary)
		// The same route moves a guest that has started meanwhile, unless the destination is its own host.
		now, err := r.send(ctx, p, "/failover", apiv1.FailoverRequest{To: p.Primary})
		t.acted, t.requested, t.startedAs = true, err == nil, now.Generation
		return mayPass(err)
	default:
		t.acted = true
		r.say("%s: waiting for %s to start or stop it", p.Domain, p.Primary)
	}
	return nil
}

// send posts a request about a guest as soon as its host has a free slot.
func (r *powerAll) send(ctx context.Context, p apiv1.ProtectionStatus, path string, q any) (now core.Protection, _ error) {
	stored, _ := r.slots.LoadOrStore(p.Primary, make(chan struct{}, requestsPerHost))
	slots := stored.(chan struct{})
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return now, ctx.Err()
	}
	err := r.do(ctx, http.MethodPost, command.ProtectionPath(p.Domain)+path, q, &now)
	return now, err
}

func (t *guestTask) succeed(changed, unchanged string) {
	t.Result = unchanged
	if t.acted {
		t.Result = changed
	}
}

// awaitDependencies waits until the guest's dependencies pass their probes, for at most its --after-timeout. It fails if
// one of them could not be started.
func (r *powerAll) awaitDependencies(ctx context.Context, t *guestTask) error {
	began := time.Now()
	return r.poll(ctx, maxDependencyWait, func(_ context.Context, v siteView) (bool, error) {
		p, err := v.Guest(t.Domain)
		if err != nil || v.isUp(p) {
			return true, err
		}
		var unready []string
		for _, other := range t.follows {
			if other.Error != nil {
				t.Result = outcomeSkipped
				return true, apiv1.Failure(apiv1.CodeFailed, "to start it anyway, run hamgr start "+shell.Arg(t.Domain),
					"%s starts after %s, which was not started", t.Domain, other.Domain).About(t.Domain)
			}
			if !v.isReady(other.Domain) {
				unready = append(unready, other.Domain)
			}
		}
		switch names, limit := strings.Join(unready, ", "), cmp.Or(p.AfterLimit, core.DefaultAfterLimit); {
		case names == "":
		case time.Since(began) >= limit:
			r.say("%s: no longer waiting for %s after %v", t.Domain, names, limit)
		default:
			t.acted = true // If it has autostart, the cluster may start it first.
			r.say("%s: waiting for %s to be ready", t.Domain, names)
			return false, nil
		}
		return true, nil
	})
}

// finishStop gives the replicas a moment to receive the guests' last writes, so that each guest can start even if its
// host does not return. It also warns about the guests that were not part of the command.
func (r *powerAll) finishStop(ctx context.Context, tasks []*guestTask) {
	results := map[string]string{}
	for _, t := range tasks {
		results[t.Domain] = t.Result
	}
	var behind, running []string
	_ = r.poll(ctx, finalWritesWait, func(_ context.Context, v siteView) (bool, error) { // The guests are off anyway.
		behind, running = nil, nil
		for _, p := range v.Protections {
			if results[p.Domain] == outcomeStopped && p.Spare.Node != "" && !p.Spare.Complete {
				behind = append(behind, p.Domain)
			}
		}
		for _, g := range v.guests {
			if g.Running && (!g.Protected || results[g.Domain] == "") {
				running = append(running, g.Domain+" on "+g.Node)
			}
		}
		return len(behind) == 0, nil
	})
	if len(behind) > 0 {
		r.app.Warnf("only their own hosts have the last writes of these guests: %s", strings.Join(behind, ", "))
	}
	if len(running) > 0 {
		r.app.Warnf("unprotected guests and members of scale groups are still running: %s", strings.Join(running, ", "))
	}
}

// report prints the outcomes, and then the errors.
func (r *powerAll) report(tasks []*guestTask) error {
	outcomes, rows := []guestOutcome{}, [][]string{}
	for _, t := range tasks {
		outcomes, rows = append(outcomes, t.guestOutcome), append(rows, []string{t.Domain, t.Node, t.Result})
	}
	r.app.PrintText(func(w io.Writer) {
		if len(rows) == 0 {
			fmt.Fprintln(w, "No guests are protected.")
			return
		}
		command.Table(w, "GUEST\tHOST\tRESULT", rows)
	})
	status := 0
	for _, t := range tasks {
		if t.Error != nil {
			status = r.app.Fail(apiv1.Failure(apiv1.CodeFailed, t.Error.Advice, "%s", t.describeError()), "")
		}
	}
	return r.app.Finish(outcomes, status)
}

// describeError names the guest, which an error of the cluster or of a host may not do.
func (o guestOutcome) describeError() string {
	if o.Error.Names(o.Domain) {
		return o.Error.Message
	}
	return o.Domain + ": " + o.Error.Message
}

// poll passes current views to step until it is done or fails, or until limit has passed. An obstacle counts as a
// failure once it has lasted for obstacleGrace.
func (r *powerAll) poll(ctx context.Context, limit time.Duration, step func(context.Context, siteView) (bool, error)) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var hindered time.Time // when the obstacle was first seen; the request that met it may have been queued for long
	for since := time.Now(); ; {
		v := r.look(ctx, since) // Other guests share the view, so this guest's limit must not interrupt it.
		done, err := false, cmp.Or(ctx.Err(), v.err)
		if err == nil {
			done, err = step(limited, v)
		}
		since = time.Now()
		switch _, passes := errors.AsType[obstacle](err); {
		case err == nil && !done:
			hindered = time.Time{}
		case passes && hindered.IsZero():
			hindered = since
		case !passes || since.Sub(hindered) >= obstacleGrace:
			return err
		}
		if wait.Sleep(limited, 2*command.PollInterval) != nil {
			return cmp.Or(ctx.Err(), err, limited.Err())
		}
	}
}

// look returns a view that was requested after since. All guests share it, so that their number does not add load.
func (r *powerAll) look(ctx context.Context, since time.Time) siteView {
	r.reading.Lock()
	defer r.reading.Unlock()
	if r.view.asked.After(since) {
		return r.view
	}
	ctx, cancel := context.WithTimeout(ctx, obstacleGrace)
	defer cancel()
	v := siteView{asked: time.Now()}
	err := r.do(ctx, http.MethodGet, "/v1/status", nil, &v.Status)
	err = cmp.Or(err, v.Known())
	if err == nil && v.Leader == "" {
		err = apiv1.Failure(apiv1.CodeUnreachable, "run hamgr status to see which hosts must be started",
			"the cluster has no leader")
	}
	if err == nil {
		err = r.do(ctx, http.MethodGet, "/v1/guests", nil, &v.guests)
	}
	if v.err = mayPass(err); command.ExitCode(err) == command.ExitUnreachable {
		r.say("waiting for the cluster")
	}
	v.index()
	r.view = v
	return v
}

// say prints a line of progress, unless it has been printed before.
func (r *powerAll) say(format string, args ...any) {
	r.printing.Lock()
	defer r.printing.Unlock()
	if line := fmt.Sprintf(format, args...); !r.printed[line] {
		r.printed[line] = true
		fmt.Fprintln(r.app.ErrOut, line)
	}
}

func isDown(p apiv1.ProtectionStatus) bool { return p.Phase == core.Off || p.Phase == core.Lost }

func (v siteView) hostIsUp(name string) bool {
	return slices.ContainsFunc(v.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == name && n.State == apiv1.NodeAlive })
}

// runs reports whether libvirt confirms that the guest runs. After a boot of all hosts, its phase is outdated at first.
func (v siteView) runs(p apiv1.ProtectionStatus) bool { return v.running[p.Domain] }

// isUp reports whether the guest runs, and is neither starting nor stopping.
func (v siteView) isUp(p apiv1.ProtectionStatus) bool {
	stopping := p.Power.Pending() && !p.Power.Reboot
	return v.runs(p) && !isDown(p) && p.Phase != core.Recovering && !stopping
}

// isReady reports whether the current daemon of the guest's host has seen it pass its probe.
func (v siteView) isReady(guest string) bool {
	p, _ := v.Guest(guest) // A guest that is no longer protected has no report.
	return p.ReadyIn != "" && slices.ContainsFunc(v.Nodes, func(n apiv1.NodeStatus) bool {
		return n.Name == p.Primary && n.RunID == p.ReadyIn
	})
}
