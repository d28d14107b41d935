package command

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// waitOptions says whether a command waits until a guest is protected, and for how long.
type waitOptions struct {
	wait    bool
	timeout time.Duration
}

func (a *App) protect() *cobra.Command {
	var q apiv1.ProtectRequest
	var probe probeFlags
	var o waitOptions
	var epoch, afterLimit time.Duration
	var mode, input, loss string
	c := &cobra.Command{
		Use: "protect <guest> ...", Args: cobra.MinimumNArgs(1),
		Short: "Protect guests against host failure",
		Long: `Replicate a guest to a backup host, so that it keeps running if its host fails. Use the guest's libvirt
name.

The guest stays protected until you run hamgr unprotect or virsh undefine. If it is shut off, replication begins when it
starts.

Run the command again to change the options of a protected guest. You can change --epoch, --max-pause, --mode,
--on-loss, --anti-affinity, --after, --prefer, and --probe with its options. Options that you omit keep their values,
and the replica is kept unless you change to or from restart mode.`,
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
			// The API would treat 0 as the default, and would round fractions of a millisecond.
			if cmd.Flags().Changed("epoch") && (epoch < time.Millisecond || epoch%time.Millisecond != 0) {
				return apiv1.Failure(apiv1.CodeBadRequest, "a typical value is 25ms",
					"invalid --epoch %s: must be a whole number of milliseconds, at least 1ms", epoch)
			}
			q.EpochMS = int(epoch.Milliseconds())
			if cmd.Flags().Changed("after-timeout") {
				q.AfterTimeoutMS = max(1, int(afterLimit.Milliseconds())) // not 0, so that the API rejects it
			}
			if q.Probe, err = probe.request(cmd); err != nil {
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
			return a.forEachGuest(cmd, args, func(a *App, guest string) error {
				q.Domain = guest
				return a.protectOne(cmd, q, o)
			})
		},
	}
	f := c.Flags()
	f.StringVar(&q.Backup, "backup", "", "always keep the replica on this host (default: any suitable host)")
	f.DurationVar(&epoch, "epoch", 0, "take checkpoints at this fixed interval instead of when the guest sends "+
		"packets; adds about half the interval to latency")
	f.IntVar(&q.MaxPause, "max-pause", 0, "percentage of time that a busy guest may be paused for checkpoints; "+
		"a checkpoint still starts within 100ms of outgoing packets (default 50)")
	f.StringVar(&mode, "mode", string(core.Buffer), "protection mode: buffer (no data loss), checkpoint (lower "+
		"latency, but a failover can roll back recent work) or restart (disks only, reboots after a failure)")
	f.StringVar(&input, "input", "on",
		"copy incoming packets to the backup host for replay after a failover: on or off")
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
	_ = c.RegisterFlagCompletionFunc("after", a.CompleteProtected)
	probe.add(c)
	f.BoolVar(&q.LoseNewer, "lose-newer-writes", false,
		"protect the guest even if it is running from outdated disks; the newer disks are kept on their host")
	f.BoolVar(&o.wait, "wait", true, "wait until the guest is protected")
	f.DurationVar(&o.timeout, "timeout", syncTimeout,
		"how long to wait; the default restarts while the copy runs, which continues in any case")
	_ = c.RegisterFlagCompletionFunc("backup", a.CompleteNodes)
	_ = c.RegisterFlagCompletionFunc("anti-affinity", a.completeGroups)
	CompleteFlag(c, "mode", modes...)
	CompleteFlag(c, "on-loss", string(core.OnLossStop), string(core.OnLossRestart))
	CompleteFlag(c, "input", "on", "off")
	return WithYesFlag(c)
}

// protectOne protects one guest and prints the result. If the guest is already protected, it changes the options.
func (a *App) protectOne(cmd *cobra.Command, q apiv1.ProtectRequest, o waitOptions) error {
	ctx := cmd.Context()
	response, err := a.requestProtection(cmd, &q)
	if errors.Is(err, core.ErrAlreadyProtected) {
		return a.changeProtected(cmd, q, o, err)
	}
	if err != nil {
		return err
	}
	showDifferences(a.ErrOut, q.Domain, response.Differences)
	if response.Warning != "" { // printed last, where the user will see it
		defer fmt.Fprintln(a.ErrOut, "warning:", response.Warning)
	}
	p := response.Protection
	// For a protected guest that has been off (WasOff), the request succeeds and returns the existing protection.
	if p.WasOff && resetsOption(cmd, q, p) {
		return a.changeOptions(cmd, q, o, core.ErrAlreadyProtected)
	}
	syncExpected := p.Phase == core.Syncing || (!p.WasOff && p.Phase != core.Off)
	if o.wait && syncExpected {
		p.Pinned = cmp.Or(p.Pinned, q.Backup)
		if p, err = (&syncFollower{App: a, guest: p, limit: o.timeout}).run(ctx); err != nil {
			return err
		}
	}
	return a.Print(p, func(w io.Writer) {
		if p.Phase == core.Off {
			fmt.Fprint(w, describeReplica(p))
			return
		}
		fmt.Fprintf(w, "%s is %s: %s -> %s\n", p.Domain, p.Phase, p.Primary, p.Backup)
		if o.wait {
			a.showTuningHint(ctx, w, p)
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

// showDifferences prints the differences that need a decision, and refers to hamgr check for the others. Warnings come
// last, where the user will see them.
func showDifferences(w io.Writer, guest string, list []apiv1.Difference) {
	if slices.ContainsFunc(list, func(d apiv1.Difference) bool { return !d.Warning }) {
		fmt.Fprintf(w, "Run hamgr check %s to see how protection changes the guest's behaviour.\n", shell.Arg(guest))
	}

	for _, d := range list {
		if d.Warning {
			fmt.Fprintf(w, "warning: %s: %s\n", guest, strings.TrimSuffix(d.Effect+"; "+d.Advice, "; "))
		}
	}
}

// requestProtection sends the request. It asks for confirmation if the guest would continue from outdated disks, or if
// its replica would use up the cluster's N+1 capacity. Without a terminal, the first is an error and the second is a
// warning.
func (a *App) requestProtection(
	cmd *cobra.Command, q *apiv1.ProtectRequest,
) (response apiv1.Protected, err error) {
	response, err = a.Client().Protect(cmd.Context(), *q, true)
	confirmed, err := confirmOlderDisks(cmd, err)
	if confirmed {
		q.LoseNewer = true
		response, err = a.Client().Protect(cmd.Context(), *q, true)
	}
	noCapacity, ok := errors.AsType[*apiv1.Error](err)
	if !ok || noCapacity.Code != apiv1.CodeNoRoom {
		return response, err
	}
	fmt.Fprintf(a.ErrOut, "warning: once %s is protected: %s; %s\n", q.Domain, noCapacity.Message, noCapacity.Advice)
	if err = Confirm(cmd, "Protecting %s will use up the cluster's N+1 capacity.", q.Domain); err == nil {
		response, err = a.Client().Protect(cmd.Context(), *q, false)
	}
	// Remove the part of the warning that was printed above.
	response.Warning = strings.Trim(strings.Replace(response.Warning, noCapacity.Message, "", 1), "; ")
	return response, err
}

// resetsOption reports whether a flag resets an option of an existing protection to its default. That needs a separate
// request, because a protect request does not distinguish the default from an omitted option.
func resetsOption(cmd *cobra.Command, q apiv1.ProtectRequest, p core.Protection) bool {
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

// confirmOlderDisks handles the error err of a request. If the request was rejected because the guest would run from
// outdated disks, and there is a terminal, it asks whether that is intended. It returns true if the user agrees.
// Otherwise it returns the error to report, which is err unless the user has declined.
func confirmOlderDisks(cmd *cobra.Command, err error) (bool, error) {
	e, ok := errors.AsType[*apiv1.Error](err)
	if !ok || e.Code != apiv1.CodeOlderDisks || !interactive(cmd) {
		return false, err
	}
	err = Confirm(cmd, "%s.\n%s.\nThe guest will continue from the older disks.", e.Message, e.Advice)
	return err == nil, err
}
