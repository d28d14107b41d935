package guest

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func (a *app) rehearse() *cobra.Command {
	var all bool
	var limit time.Duration
	c := &cobra.Command{
		Use: "rehearse <guest> ...", Short: "Test a guest's replica without failing over",
		Long: `Start a temporary copy of a guest's replica in an isolated network, and run the guest's health probe
against it. In restart mode, the copy boots. The backup host needs free memory for it. The guest and its replica are not
affected. A failure raises an alarm until a rehearsal succeeds.`,
		Example: "  hamgr rehearse web1\n  hamgr rehearse --all", ValidArgsFunction: a.CompleteOneProtected,
		Args: func(cmd *cobra.Command, args []string) error {
			if all {
				return cobra.NoArgs(cmd, args)
			}
			return cobra.MinimumNArgs(1)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, guests []string) (err error) {
			if limit < 0 || limit%time.Second != 0 {
				return apiv1.Failure(apiv1.CodeBadRequest, "",
					"invalid --timeout %v: must be a whole number of seconds", limit)
			}
			if all {
				guests, err = a.runningGuests(cmd.Context())
			} else if len(guests) > 1 {
				err = a.checkProtected(cmd.Context(), guests)
			}
			if err != nil {
				return err
			}

			single := len(guests) == 1 && !all // with -o json, an object instead of a list
			results, status := []apiv1.Rehearsal{}, 0
			for _, guest := range guests {
				r, err := a.rehearseOne(cmd.Context(), guest, limit)
				if err != nil && single {
					return err
				}
				if err != nil {
					status = cmp.Or(status, a.Fail(err, cmd.CommandPath()))
					continue
				}
				results = append(results, r)
				if r.Failed != "" {
					status = cmp.Or(status, 1)
				}
				a.PrintText(func(w io.Writer) { fmt.Fprintln(w, r) })
			}

			if single {
				return a.Finish(results[0], status)
			}
			return a.Finish(results, status)
		},
	}

	c.Flags().BoolVarP(&all, "all", "a", false, "rehearse all running protected guests, one at a time")
	c.Flags().DurationVar(&limit, "timeout", 0,
		"how long to wait for the copy to pass the probe (default: 30s, or 5m in restart mode)")
	return c
}

// runningGuests returns the protected guests that can be rehearsed. It omits network functions.
func (a *app) runningGuests(ctx context.Context) (names []string, err error) {
	s, err := a.LoadedStatus(ctx)
	for _, p := range s.Protections {
		if !p.Function && p.Phase != core.Off && !p.Suspended {
			names = append(names, p.Domain)
		}
	}
	return names, err
}

// checkProtected returns an error if one of the guests is known not to be protected. Without a current status, that is
// left to the request for each guest.
func (a *app) checkProtected(ctx context.Context, guests []string) error {
	if s, err := a.LoadedStatus(ctx); err == nil && s.Stale == nil {
		for _, guest := range guests {
			if _, err := s.Guest(guest); err != nil {
				return err
			}
		}
	}
	return nil
}

// rehearseOne starts a rehearsal and polls until it has a result. The backup host enforces the time limits.
func (a *app) rehearseOne(ctx context.Context, guest string, limit time.Duration) (apiv1.Rehearsal, error) {
	for q := (apiv1.RehearsalRequest{TimeoutS: int(limit / time.Second)}); ; {
		r, err := a.Client().Rehearse(ctx, guest, q)
		if err != nil || r.Done {
			return r, err
		}
		if q.ID == "" && command.CanRedraw(a.ErrOut) {
			fmt.Fprintf(a.ErrOut, "%s: rehearsing on %s\n", guest, r.Node)
		}
		q.ID, q.Node = r.ID, r.Node // with these, the same request waits for the rehearsal that has started
	}
}
