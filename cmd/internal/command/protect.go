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

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

func (a *App) protect() *cobra.Command {
	var q apiv1.ProtectRequest
	var ask probeFlags
	var epoch, limit, afterLimit time.Duration
	var mode, input, loss string
	var wait bool
	c := &cobra.Command{
		Use: "protect <guest> ...", GroupID: "Guests", Args: cobra.MinimumNArgs(1),
		Short: "Protect guests against host failure",
		Long: `Replicate a guest to a backup host, so that it keeps running if its host fails. Use the guest's libvirt name.

The guest stays protected until you run hamgr unprotect or virsh undefine. If it is shut off, replication begins when it
starts.

Run the command again to change the options of a protected guest. You can change --epoch, --max-pause, --mode,
--on-loss, --anti-affinity, --after, --prefer and --probe. Options that you omit keep their values, and the replica is
kept.`,
		Example: `  hamgr protect web1
  hamgr protect web1 db1 mail
  hamgr protect web1 --backup h2 --epoch 10ms
  hamgr protect web2 --anti-affinity web
  hamgr protect web1 --after db1 --prefer h1
  hamgr protect web1 --probe http://10.0.0.5/ready
  hamgr protect web1 --probe agent --on-failure restart
  hamgr protect web1 --wait=false
  hamgr protect web1 --probe ''     # remove the health probe`,
		ValidArgsFunction: a.completeUnprotected,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			q.Mode, q.OnLoss = core.Mode(mode), core.LossPolicy(loss)
			if cmd.Flags().Changed("epoch") && (epoch < time.Millisecond || epoch%time.Millisecond != 0) { // 0 is the default, and the API would round
				return apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 25ms",
					"invalid --epoch %s: must be a whole number of milliseconds, at least 1ms", epoch)
			}
			q.EpochMS = int(epoch.Milliseconds())
			if cmd.Flags().Changed("after-timeout") {
				q.AfterTimeoutMS = max(1, int(afterLimit.Milliseconds())) // the API refuses what is too short
			}
			if q.Probe, err = ask.request(cmd); err != nil {
				return err
			}
			if input != "on" && input != "off" {
				return apiv1.Failure(apiv1.CodeBadRequest, "", "invalid --input %s: must be on or off", input)
			}
			if cmd.Flags().Changed("input") {
				q.Input = new(input == "on")
			}
			if cmd.Flags().Changed("max-pause") && q.MaxPause == 0 {
				return apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 10",
					"invalid --max-pause 0: must be a percentage greater than 0")
			}
			if len(args) > 1 && q.Probe != nil && q.Probe.URL != core.AgentProbe {
				return apiv1.Failure(apiv1.CodeBadRequest, "protect the guests one at a time, or use --probe agent",
					"--probe %s cannot be used for several guests", q.Probe.URL)
			}
			return a.each(cmd, args, func(a *App, guest string) error {
				q.Domain = guest
				return a.protectOne(cmd, q, wait, limit)
			})
		},
	}
	f := c.Flags()
	f.StringVar(&q.Backup, "backup", "", "always keep the replica on this host (default: any suitable host)")
	f.DurationVar(&epoch, "epoch", 0, "take checkpoints at this fixed interval instead of when the guest sends packets; "+
		"adds about half the interval to latency")
	f.IntVar(&q.MaxPause, "max-pause", 0, "percentage of time that a busy guest may be paused for checkpoints; "+
		"a checkpoint still starts within 100ms of outgoing packets (default 10)")
	f.StringVar(&mode, "mode", string(core.Buffer), "protection mode: buffer (no data loss), checkpoint (lower latency, "+
		"but a failover can roll back recent work) or restart (disks only, reboots after a failure)")
	f.StringVar(&input, "input", "on", "copy incoming packets to the backup host for replay after a failover: on or off")
	f.StringVar(&loss, "on-loss", string(core.OnLossStop), "what to do if all copies of the guest's memory are lost: "+
		"stop (leave it off) or restart (boot it; a guest with writable disks boots only on its last host)")
	f.BoolVar(&q.CopyShared, "copy-shared", false, "replicate disks on shared storage in full, so that the shared "+
		"image stays current until the first failover (default: replicate only new writes, in an overlay)")
	f.StringVar(&q.AntiAffinity, "anti-affinity", "",
		"run the guests of this group on different hosts where possible; hamgr status warns if they share one")
	f.StringSliceVar(&q.After, "after", nil,
		"protected guests that must be running and pass their probes before hamgr boots this one")
	f.DurationVar(&afterLimit, "after-timeout", core.DefaultAfterLimit,
		"how long to wait for the --after guests before booting anyway")
	f.StringVar(&q.Prefer, "prefer", "",
		"preferred host, used by hamgr balance (default: the host where the guest was protected or last moved)")
	_ = c.RegisterFlagCompletionFunc("prefer", a.CompleteNodes)
	_ = c.RegisterFlagCompletionFunc("after", func(cmd *cobra.Command, _ []string, text string) ([]string, cobra.ShellCompDirective) {
		return a.completeDomains(cmd, nil, text)
	})
	ask.add(c)
	f.BoolVar(&q.LoseNewer, "lose-newer-writes", false,
		"protect the guest even if it is running from outdated disks; the newer disks are kept on their host")
	f.BoolVar(&wait, "wait", true, "wait until the guest is protected")
	f.DurationVar(&limit, "timeout", copyLimit, "how long to wait; the copy continues in the background afterwards")
	_ = c.RegisterFlagCompletionFunc("backup", a.CompleteNodes)
	_ = c.RegisterFlagCompletionFunc("anti-affinity", a.completeGroups)
	_ = c.RegisterFlagCompletionFunc("mode", cobra.FixedCompletions(modes, cobra.ShellCompDirectiveNoFileComp))
	_ = c.RegisterFlagCompletionFunc("on-loss", cobra.FixedCompletions([]string{string(core.OnLossStop), string(core.OnLossRestart)}, cobra.ShellCompDirectiveNoFileComp))
	_ = c.RegisterFlagCompletionFunc("input", cobra.FixedCompletions([]string{"on", "off"}, cobra.ShellCompDirectiveNoFileComp))
	return Confirmed(c)
}

func (a *App) protectOne(cmd *cobra.Command, q apiv1.ProtectRequest, wait bool, limit time.Duration) error {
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
			fmt.Fprintf(w, "Connections through the libvirt network %s will be dropped by a failover, because that "+
				"network is local to each host. Attach the guest to a bridge to keep them.\n", p.OwnNetworks)
		}
		if p.Phase == core.Protected && p.Generation == 1 && !p.Function { // one of the cluster's first guests
			fmt.Fprintf(w, "Run hamgr explain %[1]s to see what a host failure would do, "+
				"or hamgr rehearse %[1]s to test the replica.\n", shell.Arg(p.Domain))
		}
	})
}

// order asks before a guest goes back in time, and before it takes the room for the next failure. A script is warned of the latter.
func (a *App) order(cmd *cobra.Command, q *apiv1.ProtectRequest) (got apiv1.Protected, err error) {
	const path = "/v1/protections?keep-room"
	err = a.Client().Do(cmd.Context(), http.MethodPost, path, q, &got)
	if goesBack(cmd, &err) {
		q.LoseNewer = true
		err = a.Client().Do(cmd.Context(), http.MethodPost, path, q, &got)
	}
	short, ok := errors.AsType[*apiv1.Error](err)
	if !ok || short.Code != apiv1.CodeNoRoom {
		return got, err
	}
	fmt.Fprintf(a.ErrOut, "warning: once %s is protected: %s; %s\n", q.Domain, short.Message, short.Advice)
	if err = Confirm(cmd, "Protecting %s will use up the cluster's N+1 capacity.", q.Domain); err == nil {
		err = a.Client().Do(cmd.Context(), http.MethodPost, "/v1/protections", q, &got)
	}
	got.Warning = strings.Trim(strings.Replace(got.Warning, short.Message, "", 1), "; ") // it was said
	return got, err
}

// backToDefault reports whether a flag takes an option of a standing order back. A request to protect cannot say that.
func backToDefault(cmd *cobra.Command, q apiv1.ProtectRequest, p core.Protection) bool {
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
		Use: "unprotect <guest>", GroupID: "Guests", Short: "Stop protecting a guest", Args: cobra.ExactArgs(1),
		Example: "  hamgr unprotect web1\n  hamgr unprotect web1 --disks /var/lib/libvirt/images",
		Long: `Stop protecting a guest and delete its replica. The guest keeps running.

After a failover or a move, a guest runs from raw images in hamgr's disk_dir. Use --disks to move these images to
another directory while the guest is running. They get their original names and formats back. Existing files are
never overwritten.`,
		ValidArgsFunction: a.completeDomains,
		RunE: func(cmd *cobra.Command, args []string) error {
			p, path := core.Protection{Order: core.Order{Domain: args[0]}}, protectionPath(args[0])
			if force {
				path += "?force"
			}
			if force || interactive(cmd) && a.isLost(cmd.Context(), args[0]) {
				if err := Confirm(cmd, "The replica of %s will be deleted. It may be the only copy.", args[0]); err != nil {
					return err
				}
			}
			if dir != "" { // what is wrong with it is known while the guest is still protected
				if _, err := a.Client().MoveDisks(cmd.Context(), args[0], apiv1.DiskMoveRequest{Dir: dir, Plan: true}); err != nil {
					return err
				}
			}
			if err := a.Client().Do(cmd.Context(), http.MethodDelete, path, nil, &p); err != nil {
				return err
			}
			var moved apiv1.DiskMove
			if dir != "" {
				var err error
				if moved, err = a.moveDisks(cmd.Context(), p.Domain, dir); err != nil {
					return fmt.Errorf("%s is no longer protected, but its disks were not moved: %w", p.Domain, err)
				}
			}
			return a.Print(p, func(w io.Writer) {
				fmt.Fprintln(w, p.Domain, "is no longer protected")
				if dir != "" {
					showMoved(w, moved)
				} else if p.Disks {
					a.showOwnDisks(cmd.Context(), w, p.Domain)
				}
				if p.Autostart {
					fmt.Fprintln(w, "hamgr is restoring its libvirt autostart, which was off during the protection. "+
						"If you do not want that, run virsh autostart --disable once virsh dominfo shows it enabled.")
				}
				if p.Shared != "" && !p.CopyShared {
					fmt.Fprintf(w, "Its writes to %s are being merged into the shared images. "+
						"Keep its host running until virsh domblklist shows those images again.\n", p.Shared)
				}
			})
		},
	}
	cmd.Flags().StringVar(&dir, "disks", "", "move the guest's disks from hamgr's disk_dir to this directory on its host")
	cmd.Flags().BoolVar(&force, "force", false,
		"proceed even if the host is unreachable, the copies have diverged or the replica is the only usable copy")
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
	f.StringVar(&p.url, "probe", "",
		"health probe, run from the guest's host: tcp://10.0.0.5:80, http://10.0.0.5/ready or agent (default: none)")
	f.StringVar(&p.onFailure, "on-failure", "alarm",
		"what to do when the probe fails: alarm, or restart (raise the alarm and reset the guest)")
	f.DurationVar(&p.restartAfter, "restart-after", apiv1.RestartAfter,
		"how long the probe must fail before the guest is reset; must be longer than a reboot")
	f.IntVar(&p.restarts, "max-restarts", apiv1.RestartsPerHour, "maximum number of resets per hour")
	_ = c.RegisterFlagCompletionFunc("on-failure", cobra.FixedCompletions([]string{"alarm", "restart"}, cobra.ShellCompDirectiveNoFileComp))
	f.DurationVar(&p.interval, "probe-interval", apiv1.ProbeInterval, "time between probes")
	f.DurationVar(&p.timeout, "probe-timeout", 0,
		"timeout of each probe (default: 1s or eight epochs, whichever is longer)")
	f.IntVar(&p.failures, "probe-failures", apiv1.ProbeFailures, "number of consecutive failures that raises the alarm")
	_ = c.RegisterFlagCompletionFunc("probe", cobra.FixedCompletions([]string{"tcp://", "http://", core.AgentProbe}, cobra.ShellCompDirectiveNoFileComp|cobra.ShellCompDirectiveNoSpace))
}

// request is nil where no probe was asked for.
func (p *probeFlags) request(c *cobra.Command) (*apiv1.ProbeRequest, error) {
	if p.url == "" {
		for _, flag := range []string{"probe-interval", "probe-timeout", "probe-failures", "on-failure", "restart-after", "max-restarts"} {
			if c.Flags().Changed(flag) {
				return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "--%s requires --probe", flag)
			}
		}
		return nil, nil
	}
	switch {
	case p.interval <= 0 || p.interval%time.Millisecond != 0:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 2s",
			"invalid --probe-interval %v: must be a whole number of milliseconds, at least 1ms", p.interval)
	case p.timeout%time.Millisecond != 0:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 1s",
			"invalid --probe-timeout %v: must be a whole number of milliseconds", p.timeout)
	case p.failures <= 0:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 3",
			"invalid --probe-failures %d: must be at least 1", p.failures)
	}
	q := &apiv1.ProbeRequest{URL: p.url, IntervalMS: int(p.interval.Milliseconds()), TimeoutMS: int(p.timeout.Milliseconds()), Failures: p.failures}
	switch given := c.Flags().Changed; {
	case p.onFailure == "alarm" && (given("restart-after") || given("max-restarts")):
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "",
			"--restart-after and --max-restarts require --on-failure restart")
	case p.restartAfter < time.Second:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 2m",
			"invalid --restart-after %v: must be at least 1s", p.restartAfter)
	case p.restarts <= 0:
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 3",
			"invalid --max-restarts %d: must be at least 1", p.restarts)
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
	ctx, cancel := context.WithTimeoutCause(ctx, f.limit, apiv1.Failure(apiv1.CodeFailed,
		"the copy continues in the background; run hamgr status to follow it",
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
				cause = apiv1.Failure(apiv1.CodeFailed, "to cancel it, run hamgr unprotect "+shell.Arg(f.want.Domain),
					"interrupted; the copy of %s continues in the background", f.want.Domain)
			}
			return f.want, cause
		case err != nil:
			f.endLine()
			return f.want, f.whyEnded(ctx, err)
		case c.State == apiv1.Copying:
			f.say(c.Percent)
			continue
		}
		f.endLine()
		switch c.State {
		case apiv1.CopyNext:
			fmt.Fprintf(f.ErrOut, "%s: the copy to %s failed: %s\n", f.want.Domain, f.want.Backup, ours(c.Cause))
			f.want, f.shown = c.Guest.Protection, 0
			f.say(0)
			q = f.question()
		case apiv1.CopyLost:
			return f.want, apiv1.Failure(apiv1.CodeFailed, seeEvents,
				"%s was lost before it was protected: %s", f.want.Domain, c.Cause)
		case apiv1.CopyFailed:
			return f.want, f.undo(ctx, c.Cause)
		default:
			return c.Guest.Protection, nil
		}
	}
}

// question is about the copy that f.want has begun.
func (f *follower) question() *question[apiv1.FirstCopy] {
	watch := apiv1.WatchFirstCopy(f.want)
	return &question[apiv1.FirstCopy]{
		app: f.App, path: protectionPath(f.want.Domain) + "/copy",
		query: url.Values{"generation": {strconv.FormatUint(f.want.Generation, 10)}, "backup": {f.want.Backup}},
		judge: func(s apiv1.Status) (apiv1.FirstCopy, error) {
			p, err := s.Guest(f.want.Domain)
			return watch(p), err
		},
	}
}

func (f *follower) undo(ctx context.Context, cause string) error {
	advice := "the guest is still running, unprotected"
	if f.want.WasOff { // the order was in force before
		advice = "the guest is still running, and hamgr will retry; " + seeExplain(f.want.Domain)
	} else if err := f.Client().Do(ctx, http.MethodDelete, protectionPath(f.want.Domain), nil, nil); err != nil && exitCode(err) != 3 {
		advice = fmt.Sprintf("cleanup failed too (%v); run hamgr unprotect %s to finish it", err, shell.Arg(f.want.Domain))
	}
	return apiv1.Failure(apiv1.CodeRefused, advice, "cannot replicate %s to %s: %s", f.want.Domain, f.want.Backup, cause)
}

// whyEnded looks for the reason why the protection has ended under us.
func (f *follower) whyEnded(ctx context.Context, err error) error {
	if exitCode(err) != 3 {
		return err
	}
	events, _ := f.Client().Events(ctx, 0, 0)
	for i := len(events) - 1; i >= 0; i-- {
		if e := events[i]; e.Kind == core.Unprotect && e.Domain == f.want.Domain {
			return apiv1.Failure(apiv1.CodeFailed, seeEvents,
				"protection of %s was removed before the first checkpoint: %s", e.Domain, e.Cause)
		}
	}
	return err
}

// say overwrites its line on a terminal, and is sparing elsewhere.
func (f *follower) say(percent int) {
	text := fmt.Sprintf("%s: copying %s from %s to %s", f.want.Domain, f.want.Mode.Copies(), f.want.Primary, f.want.Backup)
	switch {
	case terminal(f.ErrOut):
		overwriteLine(f.ErrOut, fmt.Sprintf("%s, %d%%  ", text, percent))
	case percent == 0 && f.shown == 0:
		fmt.Fprintln(f.ErrOut, text)
		f.shown = 1
	case percent >= f.shown+apiv1.SyncStep-1:
		f.shown = percent
		fmt.Fprintf(f.ErrOut, "%s, %d%%\n", text, percent)
	}
}

func (f *follower) endLine() {
	if terminal(f.ErrOut) {
		fmt.Fprintln(f.ErrOut)
	}
}

func exitCode(err error) int {
	if e, ok := errors.AsType[*apiv1.Error](err); ok {
		return e.ExitCode()
	}
	return 1
}
