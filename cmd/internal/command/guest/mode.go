package guest

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// modeTimeout is how long a command waits for the guest's host to change the mode.
const modeTimeout = 10 * time.Second

const aboutModes = `Change the protection mode of a guest, which keeps running.

buffer (the default) replicates memory and disks, and holds outgoing packets until the next checkpoint, so clients never
see a result that a failover would undo.

restart replicates only the disks. After a host failure, the guest reboots with all acknowledged writes.

checkpoint is like buffer, but sends packets immediately, so a failover can roll back work that clients have seen.`

var modes = []string{string(core.Buffer), string(core.Checkpoint), string(core.ModeRestart)}

func (a *app) mode() *cobra.Command {
	var limit time.Duration
	c := &cobra.Command{
		Use: "mode <guest> <buffer|restart|checkpoint>", Args: cobra.ExactArgs(2),
		Short:   "Change the protection mode of a running guest",
		Long:    aboutModes,
		Example: "  hamgr mode web1 buffer\n  hamgr mode web1 restart",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 1 {
				return modes, cobra.ShellCompDirectiveNoFileComp
			}
			return a.CompleteOneProtected(cmd, args, prefix)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			want := core.Mode(args[1])
			p, err := a.changeWithConsent(cmd, args[0], apiv1.ChangeRequest{Mode: want})
			if err != nil {
				return err
			}
			p, err = a.waitForMode(cmd.Context(), p, want, limit)
			if err != nil {
				return err
			}
			return a.Printf(p, "%s is now in %s mode\n", p.Domain, p.Mode)
		},
	}

	c.Flags().DurationVar(&limit, "timeout", modeTimeout, "how long to wait for the new mode to take effect")
	return c
}

// waitForMode waits until the primary has switched the guest to the wanted mode.
func (a *app) waitForMode(
	ctx context.Context, p core.Protection, want core.Mode, limit time.Duration,
) (core.Protection, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return a.AwaitGuest(ctx, p, func(p core.Protection) error {
		return apiv1.Failure(apiv1.CodeFailed, "check hamgr events, and journalctl -u hamgr on "+p.Primary,
			"%s is still in %s mode: %s has not applied the change yet", p.Domain, p.Mode, p.Primary)
	}, func(p apiv1.ProtectionStatus) (bool, error) {
		if p.WantedMode == "" && p.Mode != want {
			return true, apiv1.Failure(apiv1.CodeRefused, command.SeeEvents,
				"%s remains in %s mode: %s could not apply the change", p.Domain, p.Mode, p.Primary)
		}
		return p.WantedMode == "", nil
	})
}
