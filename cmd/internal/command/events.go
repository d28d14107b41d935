package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/days"
)

const (
	// pollWait is how long one request of --follow stays open.
	pollWait = 20 * time.Second
	// eventRowFormat has columns of fixed width, so that the rows that --follow adds later are aligned.
	eventRowFormat = "%-28s  %-12s  %-16s  %4s  %s\n"
)

// eventFilter selects the events that hamgr events shows.
type eventFilter struct {
	guest string    // Empty for all guests and hosts.
	since time.Time // Zero for all times.
}

func (f eventFilter) apply(list []core.Event) []core.Event {
	return slices.DeleteFunc(slices.Clone(list), func(e core.Event) bool {
		return (f.guest != "" && e.Domain != f.guest) || e.Time.Before(f.since)
	})
}

func (a *App) events() *cobra.Command {
	var follow bool
	var since string
	c := &cobra.Command{
		Use: "events [guest]", Args: cobra.MaximumNArgs(1),
		Short: "Show the cluster's event log",
		Long: `Show the cluster's event log: failovers, moves, configuration changes and problems, each with its cause.
With a guest name, show only the events of that guest.`,
		Example: `  hamgr events
  hamgr events web1 --since 2h
  hamgr events --since "2026-03-01 08:00"
  hamgr events --follow -o json`,
		ValidArgsFunction: a.completeOneProtected,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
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

// parseSince parses the value of --since. A time without a zone is local time.
func parseSince(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if d, err := days.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	for _, layout := range []string{time.RFC3339, timeLayout, time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, apiv1.Failure(apiv1.CodeBadRequest,
		`use a duration such as 30m, 2h or 7d, or a time such as "2026-03-01 08:00"`, "invalid --since %q", text)
}

// noteDiscardedEvents tells the user if the cluster has discarded events that are newer than since.
func (a *App) noteDiscardedEvents(ctx context.Context, since time.Time) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if s, err := a.Client().Status(ctx); err == nil && s.EventsSince.After(since) {
		fmt.Fprintf(a.ErrOut, "Routine events before %s were discarded; failovers are kept longer. "+
			"For older events, run journalctl -u hamgr on the managers.\n", s.EventsSince.Local().Format(timeLayout))
	}
}

// checkEventSubject returns an error if a guest has no events and does not exist either.
func (a *App) checkEventSubject(ctx context.Context, guest string, list []core.Event) error {
	if guest == "" || len(eventFilter{guest: guest}.apply(list)) > 0 {
		return nil
	}
	if inv, err := a.inventory(ctx); err == nil && !slices.Contains(inv.guests, guest) {
		return inv.noSuchGuest(guest)
	}
	return nil
}

// followEvents prints list, and then each new event until ctx ends.
func (a *App) followEvents(ctx context.Context, list []core.Event, filter eventFilter) error {
	lastIndex := uint64(0)
	if !a.JSON() {
		showEventHeader(a.Out)
	}
	for {
		for _, e := range filter.apply(list) {
			if !a.JSON() {
				showEventRows(safeWriter{a.Out}, e)
			} else if err := a.printJSON(e, ""); err != nil {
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

func showEventHeader(w io.Writer) {
	fmt.Fprintf(w, eventRowFormat, "TIME", "DOMAIN", "WHAT", "GEN", "WHERE AND WHY")
}

func showEventRows(w io.Writer, list ...core.Event) {
	for _, e := range list {
		generation := "-"
		if e.Generation > 0 {
			generation = fmt.Sprint(e.Generation)
		}
		if e.Kind == core.FailOver && strings.HasPrefix(e.Cause, "handed over by ") {
			e.Kind = "planned-move" // The stored kind, which scripts and alarms see, is the same for both.
		}
		fmt.Fprintf(w, eventRowFormat, e.Time.Local().Format(preciseTimeLayout),
			singleLine(cmp.Or(e.Domain, "-")), e.Kind, generation, describeEvent(e))
	}
}

// describeEvent returns the hosts and the cause of an event.
func describeEvent(e core.Event) string {
	text := e.Node
	if e.Target != "" {
		text += " -> " + e.Target
	}
	if e.Kind == core.GoSolo { // the guest has not moved; e.Node is the backup host that it has lost
		text = e.Target + " without " + e.Node
	}
	if text != "" && e.Cause != "" {
		text += ": "
	}
	return singleLine(text + localizeTimes(e.Cause))
}
