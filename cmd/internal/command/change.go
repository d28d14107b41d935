package command

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// changeLimit is for how long a command waits until the guest's host has changed the mode.
const changeLimit = 10 * time.Second

// change is protect for a guest that is protected already: what is given changes, and the rest stays. protected is the error that says so.
// It may also say that the guest is protected under another name.
func (a *App) change(cmd *cobra.Command, q apiv1.ProtectRequest, wait bool, limit time.Duration, protected error) error {
	given := cmd.Flags().Changed
	for _, flag := range []string{"backup", "input", "copy-shared"} {
		if given(flag) {
			return apiv1.Failure(apiv1.CodeConflict,
				"omit the flag to change the other options, or run hamgr unprotect "+shell.Arg(q.Domain)+" first",
				"%v, so --%s cannot be changed", protected, flag)
		}
	}
	return a.changeOptions(cmd, q, wait, limit, protected)
}

func (a *App) changeOptions(cmd *cobra.Command, q apiv1.ProtectRequest, wait bool, limit time.Duration, protected error) error {
	given := cmd.Flags().Changed
	c := apiv1.ChangeRequest{EpochMS: q.EpochMS, MaxPause: q.MaxPause, Probe: q.Probe, AfterTimeoutMS: q.AfterTimeoutMS}
	if given("after") {
		c.After = new(append([]string{}, q.After...))
	}
	if given("prefer") {
		c.Prefer = &q.Prefer
	}
	if given("mode") {
		c.Mode = q.Mode
	}
	if given("on-loss") {
		c.OnLoss = q.OnLoss
	}
	if given("probe") && q.Probe == nil {
		c.Probe = &apiv1.ProbeRequest{}
	}
	if given("anti-affinity") {
		c.AntiAffinity = &q.AntiAffinity
	}
	if c == (apiv1.ChangeRequest{}) {
		if now, err := a.find(cmd.Context(), q.Domain); err != nil || now.Alone.IsZero() {
			return protected
		}
		p, err := a.endSolo(cmd.Context(), q.Domain, wait, limit)
		if err != nil {
			return err
		}
		return a.Print(p, func(w io.Writer) { fmt.Fprint(w, replicaOf(p)) })
	}
	var p core.Protection
	if err := a.Client().Do(cmd.Context(), http.MethodPatch, protectionPath(q.Domain), c, &p); exitCode(err) == 3 {
		return protected
	} else if err != nil {
		return err
	}
	if wait && c.Mode != "" {
		var err error
		if p, err = a.waitForMode(cmd.Context(), p, c.Mode, changeLimit); err != nil {
			return err
		}
	}
	return a.Print(p, func(w io.Writer) { fmt.Fprintf(w, "%s: options updated\n", p.Domain) })
}

const aboutModes = `Change the protection mode of a guest. The guest keeps running.

In buffer mode (the default), memory and disks are replicated, and outgoing packets are held until the backup host has
the next checkpoint. Clients never see a result that a failover would undo.

In checkpoint mode, memory and disks are replicated, but packets are sent immediately. Latency is lower, but a failover
can roll back work that clients have already seen.

In restart mode, only the disks are replicated. After a host failure the guest reboots on its backup host, with every
write that it had acknowledged.`

var modes = []string{string(core.Buffer), string(core.Checkpoint), string(core.ModeRestart)}

func (a *App) mode() *cobra.Command {
	var limit time.Duration
	c := &cobra.Command{
		Use: "mode <guest> <buffer|checkpoint|restart>", GroupID: "Guests", Args: cobra.ExactArgs(2),
		Short:   "Change the protection mode of a running guest",
		Long:    aboutModes,
		Example: "  hamgr mode web1 checkpoint\n  hamgr mode web1 buffer",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 1 {
				return modes, cobra.ShellCompDirectiveNoFileComp
			}
			return a.completeDomains(cmd, args, prefix)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			want := core.Mode(args[1])
			var p core.Protection
			if err := a.Client().Do(cmd.Context(), http.MethodPatch, protectionPath(args[0]), apiv1.ChangeRequest{Mode: want}, &p); err != nil {
				return err
			}
			p, err := a.waitForMode(cmd.Context(), p, want, limit)
			if err != nil {
				return err
			}
			return a.Print(p, func(w io.Writer) { fmt.Fprintf(w, "%s is now in %s mode\n", p.Domain, p.Mode) })
		},
	}
	c.Flags().DurationVar(&limit, "timeout", changeLimit, "how long to wait for the new mode to take effect")
	return c
}

// waitForMode waits until the primary has put the mode in force.
func (a *App) waitForMode(ctx context.Context, p core.Protection, want core.Mode, limit time.Duration) (core.Protection, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for q := a.guest(p.Domain); p.Mode != want || p.WantedMode != ""; {
		now, err := q.next(ctx)
		switch {
		case ctx.Err() != nil:
			return p, apiv1.Failure(apiv1.CodeFailed, "check hamgr events, and journalctl -u hamgr on "+p.Primary,
				"%s is still in %s mode: %s has not applied the change yet", p.Domain, p.Mode, p.Primary)
		case err != nil:
			return p, err
		}
		p = now.Protection
		if p.WantedMode == "" && p.Mode != want {
			return p, apiv1.Failure(apiv1.CodeRefused, seeEvents,
				"%s remains in %s mode: %s could not apply the change", p.Domain, p.Mode, p.Primary)
		}
	}
	return p, nil
}
