package status

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/command/guest"
	"github.com/hamgr/hamgr/cmd/internal/guestfile"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func (a *app) status() *cobra.Command {
	var watch, check, nagios, all bool
	var limit, timeout time.Duration
	c := &cobra.Command{
		Use: "status [guest]", Aliases: []string{"list"}, Args: cobra.MaximumNArgs(1),
		Short: "List protected guests, or show one in detail",
		Long: `List the protected guests and any warnings, or show one guest in detail. -o yaml exports them for hamgr
apply.

Guests that are down come first. A guest "may be down" if this node cannot know, is "at risk" if it would not survive
the next host failure, and is "degraded" by any other problem. FOR is the time in that state. Four or more similar
warnings share a line, except with -o json.

A pipe or -o wide shows more columns. WARNING is waiting, down, may-be-down, at-risk or degraded. GEN counts the changes
of the guest's hosts. EPOCH is the time between checkpoints, PAUSE and DIRTY are their median pause and changed memory
pages, and HELD counts the packets that wait for one.

--check succeeds if the cluster has a leader and N+1 capacity, all hosts are up or drained, all guests are protected
without warnings, and alarms can be delivered. A slow guest clock is only listed.

--nagios exits with 0 (OK), 1 (WARNING), 2 (CRITICAL) or 3 (UNKNOWN). Its first line has at most 200 bytes, and its text
fits NRPE's 1,024, except with -o json.

After --wait, it is safe to reboot the next host. With a guest name, these three flags consider only that guest.`,
		Annotations: map[string]string{command.WritesYAML: "yes"},
		Example: `  hamgr status
  hamgr status web1
  hamgr status --wait --timeout 1h`,
		ValidArgsFunction: a.CompleteOneProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.OnStale = nil // this command prints its own warning if the status is out of date
			domain := strings.Join(args, "")
			if nagios {
				return a.checkForNagios(cmd.Context(), domain)
			}
			if cmd.Flags().Changed("timeout") { // it overrides --wait=DURATION
				limit = timeout
			}
			if cmd.Flags().Changed("wait") && limit > 0 {
				if err := a.WaitProtected(cmd.Context(), domain, limit); err != nil {
					return err
				}
			}
			if a.Format == "yaml" && !check {
				return a.showYAML(cmd, args)
			}
			if check {
				return a.checkStatus(cmd.Context(), domain)
			}
			return command.RepeatIf(cmd.Context(), watch, func() error { return a.showStatus(cmd, args, watch, all) })
		},
	}

	c.Flags().BoolVarP(&watch, "watch", "w", false, "refresh every second")
	c.Flags().BoolVarP(&all, "all", "a", false, "also list unprotected guests")
	c.Flags().BoolVar(&check, "check", false, "print a one-line health summary, and exit with 1 if there is a problem")
	c.Flags().BoolVar(&nagios, "nagios", false, "like --check, but exit with 2 if a guest is down, and 3 if that is unknown")
	c.Flags().DurationVar(&limit, "wait", 0, "wait until all guests are protected and no host is down")
	c.Flags().Lookup("wait").NoOptDefVal = "30m"
	c.Flags().DurationVar(&timeout, "timeout", 30*time.Minute, "how long --wait waits before it exits with 1")
	c.MarkFlagsMutuallyExclusive("watch", "check")
	c.MarkFlagsMutuallyExclusive("all", "check")
	for _, other := range []string{"watch", "all", "wait"} {
		c.MarkFlagsMutuallyExclusive(other, "nagios")
	}
	return c
}

// statusResult is the JSON output of hamgr status. Guests is filled in only with --all.
type statusResult struct {
	apiv1.Status
	Guests []apiv1.HostGuest `json:"guests,omitempty"`
}

// showStatus prints the details of the guest in args, or otherwise the overview. The status is Stale if the node cannot
// reach the leader, and has returned the last state that it knows.
func (a *app) showStatus(cmd *cobra.Command, args []string, watch, all bool) error {
	s, err := a.Status(cmd.Context())
	if err != nil {
		return err
	}
	if len(args) == 1 {
		p, err := lastKnown(s, args[0])
		if err != nil {
			return err
		}
		a.ClearScreen(watch)
		if s.Stale != nil {
			a.Warnf("%s", s.Stale)
		}
		return a.Print(&p, func(w io.Writer) {
			showDetails(w, p, s, a.Wide)
			if !watch && s.Stale == nil && !p.Verdict.Down() {
				guest.ShowTuningHint(cmd.Context(), a.App, w, p.Protection)
			}
		})
	}

	result := statusResult{Status: s}
	if all {
		if result.Guests, err = a.AllGuests(cmd.Context()); err != nil {
			return err
		}
	}

	a.ClearScreen(watch)
	err = a.Print(result, func(w io.Writer) { showOverview(w, result, a.Wide) })
	if err == nil && s.Leader == "" && a.OnNoLeader != nil && a.Local() {
		a.OnNoLeader()
	}
	return err
}

// lastKnown finds a protected guest, even in a status that may be out of date.
func lastKnown(s apiv1.Status, guest string) (apiv1.ProtectionStatus, error) {
	p := s.LastKnown(guest)
	switch {
	case s.Stale == nil:
		return s.Guest(guest)
	case p.Domain == "":
		return p, apiv1.Failure(apiv1.CodeUnreachable,
			"run hamgr status for the last known state",
			"cannot tell whether %s is protected: %s", guest, s.Stale.Reason)
	}
	return p, nil
}

// showYAML implements hamgr status -o yaml. guests is empty, or names the one guest to show.
func (a *app) showYAML(cmd *cobra.Command, guests []string) error {
	s, err := a.LoadedStatus(cmd.Context())
	if err != nil {
		return err
	}
	if len(guests) > 0 {
		p, err := s.Guest(guests[0])
		if err != nil {
			return err
		}
		s.Protections = []apiv1.ProtectionStatus{p}
	}
	return guestfile.FromStatus(s).Write(a.Out)
}

// checkStatus implements hamgr status --check. An unreachable cluster is reported as unhealthy.
func (a *app) checkStatus(ctx context.Context, domain string) error {
	h, err := a.WatchHealth(domain).Fetch(ctx, 0)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		h = apiv1.Health{Text: command.SingleLine(a.ExplainNotFound(err).Error())}
	}
	answer := map[string]any{"ok": h.OK, "text": command.LocalizeTimes(h.Text)}
	if err := a.Print(answer, func(w io.Writer) { fmt.Fprintln(w, h.Text) }); err != nil || h.OK {
		return err
	}
	// The problem is already on standard output, where monitors like Nagios read it.
	return &command.ExitStatus{Status: 1}
}
