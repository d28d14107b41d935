package status

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/core"
)

// pollWait is how long one request of --follow stays open.
const pollWait = 20 * time.Second

func (a *app) events() *cobra.Command {
	var follow bool
	var since string
	c := &cobra.Command{
		Use: "events [guest]", Args: cobra.MaximumNArgs(1),
		Short: "Show the cluster's event log",
		Long:  `Show failovers, moves, configuration changes and problems with their causes, for one guest or for all.`,
		Example: `  hamgr events
  hamgr events web1 --since 2h
  hamgr events --follow -o json`,
		ValidArgsFunction: a.CompleteOneProtected,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if follow { // A reader of the stream would mistake an error for an event.
				a.Stdout()
			}
			filter := eventFilter{guest: strings.Join(args, "")}
			if filter.since, err = parseSince(since, time.Now()); err != nil {
				return err
			}
			list, err := a.Client().Events(cmd.Context(), 0, 0) // all events, without waiting
			if err != nil {
				return err
			}
			if err := a.checkEventSubject(cmd.Context(), filter.guest, list); err != nil {
				return err
			}

			a.noteDiscardedEvents(cmd.Context(), filter.since)
			if follow {
				return a.followEvents(cmd.Context(), list, filter)
			}
			list = filter.apply(list)
			return a.Print(list, func(w io.Writer) {
				showEventHeader(w)
				showEventRows(w, list...)
			})
		},
	}

	c.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new events (with -o json, one object per line)")
	c.Flags().StringVar(&since, "since", "",
		"show events newer than a duration (30m, 2h, 7d) or a time (2026-03-01 08:00)")
	return c
}

// noteDiscardedEvents tells the user if the cluster has discarded events that are newer than since. The note is
// only a hint, so it is left out if the status is not available.
func (a *app) noteDiscardedEvents(ctx context.Context, since time.Time) {
	ctx, cancel := context.WithTimeout(ctx, command.LookupTimeout)
	defer cancel()
	if s, err := a.Status(ctx); err == nil && s.EventsSince.After(since) {
		fmt.Fprintf(a.ErrOut, "Routine events before %s may have been discarded; failovers are kept longer. "+
			"For older events, run journalctl -u hamgr on the managers.\n",
			s.EventsSince.Local().Format(command.TimeLayout))
	}
}

// checkEventSubject returns an error if a guest has no events and does not exist either. If the guests cannot be
// listed, it may exist, and its empty list of events is no error.
func (a *app) checkEventSubject(ctx context.Context, guest string, list []core.Event) error {
	if guest == "" || len(eventFilter{guest: guest}.apply(list)) > 0 {
		return nil
	}
	if inv, err := a.Inventory(ctx); err == nil && !slices.Contains(inv.Guests, guest) {
		return inv.NoSuchGuest(guest)
	}
	return nil
}

// followEvents prints list, and then each new event until ctx ends.
func (a *app) followEvents(ctx context.Context, list []core.Event, filter eventFilter) error {
	lastIndex := uint64(0)
	if !a.JSON() {
		showEventHeader(command.SafeWriter{W: a.Out})
	}
	for {
		for _, e := range filter.apply(list) {
			if !a.JSON() {
				showEventRows(command.SafeWriter{W: a.Out}, e)
			} else if err := a.PrintJSON(e, ""); err != nil {
				return err
			}
		}

		if len(list) > 0 {
			lastIndex = list[len(list)-1].Index
		}
		var err error
		list, err = a.Client().Events(ctx, lastIndex, pollWait)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
