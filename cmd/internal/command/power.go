package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func (a *App) stop() *cobra.Command {
	var q apiv1.PowerRequest
	var o waitOptions
	c := WithYesFlag(&cobra.Command{
		Use: "stop <guest>", GroupID: "Guests", Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeOneProtected,
		Short: "Shut down a protected guest, wherever it runs",
		Long: `Ask the operating system of a protected guest to shut down, and wait until the guest is off. It keeps its
protection policy, and hamgr start starts it again.`,
		Example: "  hamgr stop web1\n  hamgr stop web1 --force",
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := a.requestPower(cmd, args[0], "stop", q)
			if err == nil && o.wait {
				err = a.waitOff(cmd.Context(), &p, o.timeout)
			}
			if err != nil {
				return err
			}
			state := "shutting down"
			if p.Phase == core.Off {
				state = "off"
			}
			return a.Print(p, func(w io.Writer) { fmt.Fprintf(w, "%s is %s on %s\n", p.Domain, state, p.Primary) })
		},
	})
	f := c.Flags()
	f.BoolVar(&q.Force, "force", false, "cut the guest's power; unsaved data is lost")
	f.BoolVar(&o.wait, "wait", true, "wait until the guest is off")
	f.DurationVar(&o.timeout, "timeout", 5*time.Minute, "how long to wait")
	return c
}

func (a *App) reboot() *cobra.Command {
	var q apiv1.PowerRequest
	c := WithYesFlag(&cobra.Command{
		Use: "reboot <guest>", GroupID: "Guests", Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeOneProtected,
		Short: "Reboot a protected guest, wherever it runs",
		Long: `Ask the operating system of a protected guest to reboot. The guest stays protected. Changes to its definition
need hamgr stop and hamgr start instead.`,
		Example: "  hamgr reboot web1\n  hamgr reboot web1 --force",
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := a.requestPower(cmd, args[0], "reboot", q)
			if err != nil {
				return err
			}
			return a.Print(p, func(w io.Writer) { fmt.Fprintf(w, "%s is rebooting on %s\n", p.Domain, p.Primary) })
		},
	})
	c.Flags().BoolVar(&q.Force, "force", false, "press the reset button; unsaved data is lost")
	return c
}

func (a *App) requestPower(cmd *cobra.Command, guest, action string, q apiv1.PowerRequest) (core.Protection, error) {
	var p core.Protection
	if q.Force {
		if err := Confirm(cmd, "A forced %s loses everything that %s has not saved.", action, guest); err != nil {
			return p, err
		}
	}
	err := a.Client().Do(cmd.Context(), http.MethodPost, protectionPath(guest)+"/"+action, q, &p)
	return p, err
}

// waitOff updates p until the guest is off.
func (a *App) waitOff(ctx context.Context, p *core.Protection, limit time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	timeout := apiv1.Failure(apiv1.CodeFailed,
		"a guest that is booting ignores the request; try again, look at hamgr console, or use --force",
		"%s is still running after %v", p.Domain, limit)
	if p.Phase != core.Off {
		fmt.Fprintf(a.ErrOut, "waiting for %s to shut down on %s\n", p.Domain, p.Primary)
	}
	for w := a.watchGuest(p.Domain); p.Phase != core.Off; {
		if err := nextProtection(limited, w, p, timeout); err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if p.Phase == core.Lost {
			return apiv1.Failure(apiv1.CodeFailed, seeExplain(p.Domain), "%s is lost: %s", p.Domain, p.Reason)
		}
	}
	return nil
}
