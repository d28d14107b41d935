package move

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// powerOptions are the flags of hamgr stop and hamgr reboot.
type powerOptions struct {
	wait    bool
	timeout time.Duration
	action  string // "stop" or "reboot"
	force   bool
	cancel  bool
	all     bool
}

func (a *app) stop() *cobra.Command {
	o := powerOptions{action: "stop"}
	c := a.powerCommand(&o, &cobra.Command{
		Use: "stop <guest>", Short: "Shut down a protected guest, wherever it runs",
		Long: `Ask a protected guest to shut down. It keeps its protection policy. The request stays pending for up to
an hour, even across a move or failover. Meanwhile, a failing probe does not reset the guest.

With --all, each guest stops before its --after dependencies, and --timeout applies to each. If one fails, the command
continues and exits with 1. Members of scale groups are left alone.`,
		Example: `  hamgr stop web1
  hamgr stop --all`,
	})
	addAllFlag(c, &o.all, "shut down all protected guests, in reverse start order")
	c.Flags().BoolVar(&o.force, "force", false, "cut the guest's power; unsaved data is lost")
	c.Flags().BoolVar(&o.wait, "wait", true, "wait until the guest is off")
	return c
}

func (a *app) reboot() *cobra.Command {
	o := powerOptions{action: "reboot"}
	c := a.powerCommand(&o, &cobra.Command{
		Use: "reboot <guest>", Short: "Reboot a protected guest, wherever it runs",
		Long: `Ask a protected guest to reboot. It stays protected, and the request stays pending as for hamgr stop.
Changes to its definition need hamgr stop and hamgr start instead.`,
		Example: "  hamgr reboot web1",
	})
	c.Flags().BoolVar(&o.force, "force", false, "press the reset button; unsaved data is lost")
	c.Flags().BoolVar(&o.wait, "wait", false, "wait until the guest has shut down and begins to boot")
	return c
}

// powerCommand adds what hamgr stop and hamgr reboot have in common.
func (a *app) powerCommand(o *powerOptions, c *cobra.Command) *cobra.Command {
	c.Args, c.ValidArgsFunction = cobra.ExactArgs(1), a.CompleteOneProtected
	c.Flags().DurationVar(&o.timeout, "timeout", 5*time.Minute, "how long to wait")
	c.Flags().BoolVar(&o.cancel, "cancel", false, "withdraw a pending stop or reboot")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case o.all:
			return a.stopAll(cmd, *o)
		case o.cancel && o.force:
			return apiv1.Failure(apiv1.CodeBadRequest, "", "--cancel and --force exclude each other")
		case o.cancel:
			return a.cancelPower(cmd.Context(), args[0])
		case o.force:
			err := command.Confirm(cmd, "A forced %s loses everything that %s has not saved.", o.action, args[0])
			if err != nil {
				return err
			}
		}
		p, err := a.requestPower(cmd.Context(), args[0], *o)
		if err != nil {
			return err
		}
		state := "was asked to reboot"
		switch done := o.done(p, p.Power); {
		case done && o.action == "stop":
			state = "is off"
		case p.Power.Done && o.action == "stop" && o.wait:
			state = "has stopped, and was started again"
		case done:
			state = "has rebooted"
		case o.action == "stop":
			state = "was asked to shut down"
		}
		return a.Printf(p, "%s %s on %s\n", p.Domain, state, p.Primary)
	}

	return command.WithYesFlag(c)
}
