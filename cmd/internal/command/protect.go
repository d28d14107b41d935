package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

func (a *App) protect() *cobra.Command {
	var q client.ProtectRequest
	var ask probeFlags
	var epoch, limit, afterLimit time.Duration
	var mode, input, loss string
	var wait bool
	c := &cobra.Command{
		Use: "protect <guest> ...", GroupID: "Guests", Short: "Keep guests running when their host dies", Args: cobra.MinimumNArgs(1),
		Long: `Keep a guest alive when its host dies. The order holds until hamgr unprotect or virsh undefine: a guest that is shut down, or is off
now, is protected when it starts.

For a guest that is already protected, this changes the options that are given: --epoch, --max-pause, --mode, --on-loss, --anti-affinity,
--after, --prefer and --probe. The other options and the replica stay.`,
		Example:           "  hamgr protect web1\n  hamgr protect web1 db1 mail\n  hamgr protect web1 --backup h2 --epoch 10ms\n  hamgr protect web2 --anti-affinity web\n  hamgr protect web1 --after db1 --prefer h1\n  hamgr protect web1 --probe http://10.0.0.5/ready\n  hamgr protect web1 --probe agent --on-failure restart\n  hamgr protect web1 --wait=false\n  hamgr protect web1 --probe ''     # stop probing its service",
		ValidArgsFunction: a.completeUnprotected,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			q.Mode, q.OnLoss = core.Mode(mode), core.LossPolicy(loss)
			if cmd.Flags().Changed("epoch") && (epoch < time.Millisecond || epoch%time.Millisecond != 0) { // 0 is the default, and the API would round
				return client.Failure(client.CodeBadRequest, "25ms is usual", "an epoch of %s; give whole milliseconds", epoch)
			}
			q.EpochMS = int(epoch.Milliseconds())
			if cmd.Flags().Changed("after-timeout") {
				q.AfterTimeoutMS = max(1, int(afterLimit.Milliseconds())) // the API refuses what is too short
			}
			if q.Probe, err = ask.request(cmd); err != nil {
				return err
			}
			if input != "on" && input != "off" {
				return client.Failure(client.CodeBadRequest, "on is usual", "--input %s; give on or off", input)
			}
			if cmd.Flags().Changed("input") {
				q.Input = new(input == "on")
			}
			if cmd.Flags().Changed("max-pause") && q.MaxPause == 0 {
				return client.Failure(client.CodeBadRequest, "10 is usual", "--max-pause 0; give the percentage of its time for which the guest may be paused")
			}
			if len(args) > 1 && q.Probe != nil && q.Probe.URL != core.AgentProbe {
				return client.Failure(client.CodeBadRequest, "protect them one by one, or give --probe agent", "--probe %s is the service of one guest", q.Probe.URL)
			}
			return a.each(cmd, args, func(a *App, guest string) error {
				q.Domain = guest
				return a.protectOne(cmd, q, wait, limit)
			})
		},
	}
	f := c.Flags()
	f.StringVar(&q.Backup, "backup", "", "the only host that may hold the replica (default: any)")
	f.DurationVar(&epoch, "epoch", 0, "take checkpoints at this interval, and not when the guest sends packets; half of it is added to the latency")
	f.IntVar(&q.MaxPause, "max-pause", 0, "percentage of its time for which a busy guest may be paused; checkpoints follow its output within 100ms (default 10)")
	f.StringVar(&mode, "mode", string(core.Buffer), modeHelp)
	f.StringVar(&input, "input", "on", "copy incoming packets to the backup, which delivers them after a failover: on or off")
	f.StringVar(&loss, "on-loss", string(core.OnLossStop), "when no copy of its memory is left: stop leaves the guest off, restart boots it (with writable disks, on its last host only)")
	f.BoolVar(&q.CopyShared, "copy-shared", false, "copy disks on shared storage as a whole: after a failover the shared image is stale (default: only new writes are copied, to an overlay)")
	f.StringVar(&q.AntiAffinity, "anti-affinity", "", "group of guests that should be on different hosts, such as web; they share a host if there is no other, and status reports it")
	f.StringSliceVar(&q.After, "after", nil, "protected guests that have to run, and answer their probes, before hamgr boots this one")
	f.DurationVar(&afterLimit, "after-timeout", core.DefaultAfterLimit, "how long it waits for them; then it is booted without them")
	f.StringVar(&q.Prefer, "prefer", "", "its home, to which hamgr balance moves it (default: where it was protected, or moved to last)")
	_ = c.RegisterFlagCompletionFunc("prefer", a.CompleteNodes)
	_ = c.RegisterFlagCompletionFunc("after", func(cmd *cobra.Command, _ []string, text string) ([]string, cobra.ShellCompDirective) {
		return a.completeDomains(cmd, nil, text)
	})
	ask.add(c)
	f.BoolVar(&q.LoseNewer, "lose-newer-writes", false, "also if it runs from older disks than its newest, which stay on their host")
	f.BoolVar(&wait, "wait", true, "wait until the first checkpoint is committed")
	f.DurationVar(&limit, "timeout", copyLimit, "how long to wait; the copy continues after that")
	_ = c.RegisterFlagCompletionFunc("backup", a.CompleteNodes)
	_ = c.RegisterFlagCompletionFunc("anti-affinity", a.completeGroups)
	_ = c.RegisterFlagCompletionFunc("mode", cobra.FixedCompletions(modes, cobra.ShellCompDirectiveNoFileComp))
	_ = c.RegisterFlagCompletionFunc("on-loss", cobra.FixedCompletions([]string{string(core.OnLossStop), string(core.OnLossRestart)}, cobra.ShellCompDirectiveNoFileComp))
	_ = c.RegisterFlagCompletionFunc("input", cobra.FixedCompletions([]string{"on", "off"}, cobra.ShellCompDirectiveNoFileComp))
	return Confirmed(c)
}

func (a *App) protectOne(cmd *cobra.Command, q client.ProtectRequest, wait bool, limit time.Duration) error {
	ctx := cmd.Context()
	got, err := a.order(cmd, &q)
	if errors.Is(err, core.ErrAlreadyProtected) {
		return a.change(cmd, q, wait, limit, err)
	}
	if err != nil {
		return err
	}
	if got.Warning != "" { // last, where it is read
		defer fmt.Fprintln(a.ErrOut, "warning:", got.Warning)
	}
	p := got.Protection
	if p.WasOff && backToDefault(cmd, q, p) {
		return a.changeOptions(cmd, q, wait, limit, core.ErrAlreadyProtected)
	}
	if wait && (p.Phase == core.Syncing || !p.WasOff && p.Phase != core.Off) {
		p.Pinned = cmp.Or(p.Pinned, q.Backup)
		if p, err = (&follower{App: a, want: p, limit: limit}).run(ctx); err != nil {
			return err
		}
	}
	return a.Print(p, func(w io.Writer) {
		if p.Phase == core.Off {
			fmt.Fprint(w, replicaOf(p))
			return
		}
		fmt.Fprintf(w, "%s is %s: %s -> %s\n", p.Domain, p.Phase, p.Primary, p.Backup)
		if wait {
			a.showGain(ctx, w, p)
		}
		if p.OwnNetworks != "" {
			fmt.Fprintf(w, "Its connections through libvirt's network %s will end when it goes to another host: each host routes there by itself. Attach it to a bridge to keep them.\n", p.OwnNetworks)
		}
		if p.Phase == core.Protected && p.Generation == 1 && !p.Function { // one of the cluster's first guests
			fmt.Fprintf(w, "Next: hamgr explain %[1]s says what happens if a host dies, and hamgr rehearse %[1]s tries its replica.\n", shell.Arg(p.Domain))
		}
	})
}

// order asks before a guest goes back in time, and before it takes the room for the next failure. A script is warned of the latter.
func (a *App) order(cmd *cobra.Command, q *client.ProtectRequest) (got client.Protected, err error) {
	const path = "/v1/protections?keep-room"
	err = a.Client().Do(cmd.Context(), http.MethodPost, path, q, &got)
	if goesBack(cmd, &err) {
		q.LoseNewer = true
		err = a.Client().Do(cmd.Context(), http.MethodPost, path, q, &got)
	}
	short, ok := errors.AsType[*client.Error](err)
	if !ok || short.Code != client.CodeNoRoom {
		return got, err
	}
	fmt.Fprintf(a.ErrOut, "warning: once %s is protected: %s; %s\n", q.Domain, short.Message, short.Advice)
	if err = Confirm(cmd, "%s takes the room for the next failure.", q.Domain); err == nil {
		err = a.Client().Do(cmd.Context(), http.MethodPost, "/v1/protections", q, &got)
	}
	got.Warning = strings.Trim(strings.Replace(got.Warning, short.Message, "", 1), "; ") // it was said
	return got, err
}

// backToDefault reports whether a flag takes an option of a standing order back. A request to protect cannot say that.
func backToDefault(cmd *cobra.Command, q client.ProtectRequest, p core.Protection) bool {
	for flag, differs := range map[string]bool{
		"mode":          q.Mode == core.Buffer && p.Mode != core.Buffer,
		"on-loss":       q.OnLoss == core.OnLossStop && p.OnLoss == core.OnLossRestart,
		"probe":         q.Probe == nil && p.Probe.URL != "",
		"after":         len(q.After) == 0 && len(p.After) > 0,
		"prefer":        q.Prefer == "" && p.Prefer != "",
		"anti-affinity": q.AntiAffinity == "" && p.AntiAffinity != "",
	} {
		if differs && cmd.Flags().Changed(flag) {
			return true
		}
	}
	return false
}

func (a *App) unprotect() *cobra.Command {
	force, dir := false, ""
	cmd := &cobra.Command{
		Use: "unprotect <guest>", GroupID: "Guests", Short: "End the protection of a guest, which keeps running", Args: cobra.ExactArgs(1), Example: "  hamgr unprotect web1\n  hamgr unprotect web1 --disks /var/lib/libvirt/images",
		Long: `End the protection of a guest, which keeps running.

After a failover or a move a guest runs from raw files in hamgr's disk_dir. With --disks they go to a directory of its host while it runs, with the
names and the format that they had. No file there is replaced.`,
		ValidArgsFunction: a.completeDomains,
		RunE: func(cmd *cobra.Command, args []string) error {
			p, path := core.Protection{Order: core.Order{Domain: args[0]}}, protectionPath(args[0])
			if force {
				path += "?force"
			}
			if force || interactive(cmd) && a.isLost(cmd.Context(), args[0]) {
				if err := Confirm(cmd, "The replica of %s is deleted, which may be its only copy.", args[0]); err != nil {
					return err
				}
			}
			if dir != "" { // what is wrong with it is known while the guest is still protected
				if _, err := a.Client().MoveDisks(cmd.Context(), args[0], client.DiskMoveRequest{Dir: dir, Plan: true}); err != nil {
					return err
				}
			}
			if err := a.Client().Do(cmd.Context(), http.MethodDelete, path, nil, &p); err != nil {
				return err
			}
			var moved client.DiskMove
			if dir != "" {
				var err error
				if moved, err = a.moveDisks(cmd.Context(), p.Domain, dir); err != nil {
					return fmt.Errorf("%s is no longer protected, but: %w", p.Domain, err)
				}
			}
			return a.Print(p, func(w io.Writer) {
				fmt.Fprintln(w, p.Domain, "is no longer protected")
				if dir != "" {
					showMoved(w, moved)
				} else if p.Disks {
					a.showOwnDisks(cmd.Context(), w, p.Domain)
				}
				if p.Shared != "" && !p.CopyShared {
					fmt.Fprintf(w, "What it has written to %s is being merged into the shared images. Until virsh domblklist shows those again, it needs its host.\n", p.Shared)
				}
			})
		},
	}
	cmd.Flags().StringVar(&dir, "disks", "", "move its disks out of hamgr's disk_dir, into this directory of its host")
	cmd.Flags().BoolVar(&force, "force", false, "also while its host is unreachable; this deletes the replica, which may be the only copy")
	return Confirmed(cmd)
}

// probeFlags are those of protect that are about the guest's service.
type probeFlags struct {
	url               string
	interval, timeout time.Duration
	failures          int
	onFailure         string
	restartAfter      time.Duration
	restarts          int
}

func (p *probeFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&p.url, "probe", "", "ask the guest from its host, by tcp://10.0.0.5:80, http://10.0.0.5/ready or agent, and raise an alarm when it does not answer (default: do not ask)")
	f.StringVar(&p.onFailure, "on-failure", "alarm", "when the probe fails: alarm, or restart, which also resets the guest")
	f.DurationVar(&p.restartAfter, "restart-after", client.RestartAfter, "how long the guest has not answered before it is reset; give more than its reboot takes")
	f.IntVar(&p.restarts, "max-restarts", client.RestartsPerHour, "how often it is reset within an hour at most")
	_ = c.RegisterFlagCompletionFunc("on-failure", cobra.FixedCompletions([]string{"alarm", "restart"}, cobra.ShellCompDirectiveNoFileComp))
	f.DurationVar(&p.interval, "probe-interval", client.ProbeInterval, "time between two probes")
	f.DurationVar(&p.timeout, "probe-timeout", 0, "how long a probe waits for the answer (default: 1s, or eight epochs if that is more)")
	f.IntVar(&p.failures, "probe-failures", client.ProbeFailures, "how many probes fail in a row before the alarm")
	_ = c.RegisterFlagCompletionFunc("probe", cobra.FixedCompletions([]string{"tcp://", "http://", core.AgentProbe}, cobra.ShellCompDirectiveNoFileComp|cobra.ShellCompDirectiveNoSpace))
}

// request is nil where no probe was asked for.
func (p *probeFlags) request(c *cobra.Command) (*client.ProbeRequest, error) {
	if p.url == "" {
		for _, flag := range []string{"probe-interval", "probe-timeout", "probe-failures", "on-failure", "restart-after", "max-restarts"} {
			if c.Flags().Changed(flag) {
				return nil, client.Failure(client.CodeBadRequest, "say what to ask, with --probe", "--%s without --probe", flag)
			}
		}
		return nil, nil
	}
	if p.interval%time.Millisecond != 0 || p.timeout%time.Millisecond != 0 || p.interval <= 0 || p.failures <= 0 {
		return nil, client.Failure(client.CodeBadRequest, "2s, 1s and 3 are usual", "a probe every %v that waits for %v and counts after %d failures; give whole milliseconds, and more than none", p.interval, p.timeout, p.failures)
	}
	q := &client.ProbeRequest{URL: p.url, IntervalMS: int(p.interval.Milliseconds()), TimeoutMS: int(p.timeout.Milliseconds()), Failures: p.failures}
	switch given := c.Flags().Changed; {
	case p.onFailure == "alarm" && (given("restart-after") || given("max-restarts")):
		return nil, client.Failure(client.CodeBadRequest, "give --on-failure restart, too", "--restart-after and --max-restarts are for a guest that is restarted")
	case p.restartAfter < time.Second || p.restarts <= 0:
		return nil, client.Failure(client.CodeBadRequest, "2m and 3 are usual", "a restart after %v, %d times an hour; give 1s or more, and more than none", p.restartAfter, p.restarts)
	case p.onFailure != "alarm":
		q.OnFailure, q.RestartAfterMS, q.Restarts = p.onFailure, int(p.restartAfter.Milliseconds()), p.restarts
	}
	return q, nil
}

// follower shows the first copy's progress. A first copy that fails goes to the next backup
// where the cluster may choose one; else it ends the protection: the operator gets the
// cause, and nothing half-done stays.
type follower struct {
	*App
	want  core.Protection // as it was when the copy began
	limit time.Duration
	shown int // percent
}

func (f *follower) run(ctx context.Context) (core.Protection, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, f.limit, client.Failure(client.CodeFailed, "the copy continues; see hamgr status",
		"%s was not protected within %s", f.want.Domain, f.limit))
	defer cancel()
	f.say(0)
	for q := f.question(); ; {
		c, err := q.next(ctx)
		switch {
		case ctx.Err() != nil:
			f.endLine()
			cause := context.Cause(ctx)
			if errors.Is(cause, context.Canceled) {
				cause = client.Failure(client.CodeFailed, "to end it, run hamgr unprotect "+shell.Arg(f.want.Domain), "interrupted; the copy of %s continues", f.want.Domain)
			}
			return f.want, cause
		case err != nil:
			f.endLine()
			return f.want, f.whyEnded(ctx, err)
		case c.State == client.Copying:
			f.say(c.Percent)
			continue
		}
		f.endLine()
		switch c.State {
		case client.CopyNext:
			fmt.Fprintf(f.ErrOut, "%s: the copy to %s failed: %s\n", f.want.Domain, f.want.Backup, ours(c.Cause))
			f.want, f.shown = c.Guest.Protection, 0
			f.say(0)
			q = f.question()
		case client.CopyLost:
			return f.want, client.Failure(client.CodeFailed, "see hamgr events", "%s was lost before it was protected: %s", f.want.Domain, c.Cause)
		case client.CopyFailed:
			return f.want, f.undo(ctx, c.Cause)
		default:
			return c.Guest.Protection, nil
		}
	}
}

// question is about the copy that f.want has begun.
func (f *follower) question() *question[client.FirstCopy] {
	watch := client.WatchFirstCopy(f.want)
	return &question[client.FirstCopy]{
		app: f.App, path: protectionPath(f.want.Domain) + "/copy",
		query: url.Values{"generation": {strconv.FormatUint(f.want.Generation, 10)}, "backup": {f.want.Backup}},
		judge: func(s client.Status) (client.FirstCopy, error) {
			p, err := s.Guest(f.want.Domain)
			return watch(p), err
		},
	}
}

func (f *follower) undo(ctx context.Context, cause string) error {
	advice := "it keeps running, unprotected"
	if f.want.WasOff { // the order was in force before
		advice = "it keeps running, and hamgr tries again; see hamgr explain " + shell.Arg(f.want.Domain)
	} else if err := f.Client().Do(ctx, http.MethodDelete, protectionPath(f.want.Domain), nil, nil); err != nil && exitCode(err) != 3 {
		advice = fmt.Sprintf("end the attempt with hamgr unprotect %s, which failed now: %v", shell.Arg(f.want.Domain), err)
	}
	return client.Failure(client.CodeRefused, advice, "%s could not be protected by %s: %s", f.want.Domain, f.want.Backup, cause)
}

// whyEnded looks for the reason why the protection has ended under us.
func (f *follower) whyEnded(ctx context.Context, err error) error {
	if exitCode(err) != 3 {
		return err
	}
	events, _ := f.Client().Events(ctx, 0, 0)
	for i := len(events) - 1; i >= 0; i-- {
		if e := events[i]; e.Kind == core.Unprotect && e.Domain == f.want.Domain {
			return client.Failure(client.CodeFailed, "see hamgr events", "the protection of %s has ended before its first checkpoint: %s", e.Domain, e.Cause)
		}
	}
	return err
}

// say overwrites its line on a terminal, and is sparing elsewhere.
func (f *follower) say(percent int) {
	text := fmt.Sprintf("%s: copying %s from %s to %s", f.want.Domain, f.want.Mode.Copies(), f.want.Primary, f.want.Backup)
	switch {
	case terminal(f.ErrOut):
		fmt.Fprintf(f.ErrOut, "\r%s, %d %%  ", text, percent)
	case percent == 0 && f.shown == 0:
		fmt.Fprintln(f.ErrOut, text)
		f.shown = 1
	case percent >= f.shown+client.SyncStep-1:
		f.shown = percent
		fmt.Fprintf(f.ErrOut, "%s, %d %%\n", text, percent)
	}
}

func (f *follower) endLine() {
	if terminal(f.ErrOut) {
		fmt.Fprintln(f.ErrOut)
	}
}

func exitCode(err error) int {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.ExitCode()
	}
	return 1
}
