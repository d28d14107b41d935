package command

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

const watchInterval = time.Second

func (a *App) status() *cobra.Command {
	var watch, check, all bool
	var limit, timeout time.Duration
	c := &cobra.Command{
		Use: "status [guest]", Aliases: []string{"list"}, GroupID: "Guests", Args: cobra.MaximumNArgs(1),
		Short: "List protected guests, or show one in detail",
		Long: `List the protected guests and any warnings. With a guest name, show that guest in detail.

On a terminal, the table has only the main columns. A protected guest is marked "at risk" if it would not survive the
next host failure, and "degraded" if it has another problem. In a pipe, or with -o wide, the table has all columns and
no marks. Use -o yaml to export the guests and their options for hamgr apply.

With --check, print a one-line summary for monitoring, and exit with 1 unless the cluster is healthy. A healthy cluster
has a leader and N+1 capacity, all of its hosts are up or drained, all of its guests are protected without warnings, and
its alarms can be delivered.

With --wait, wait until all guests are protected and all hosts are up or drained. It is then safe to reboot the next
host. If you name a guest, --check and --wait consider only that guest.`,
		Annotations: map[string]string{writesYAML: "yes"},
		Example: `  hamgr status
  hamgr status web1
  hamgr status --all
  hamgr status --watch
  hamgr status --check
  hamgr status --wait --timeout 1h
  hamgr status -o json`,
		ValidArgsFunction: a.completeOneProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.onStale = nil // this command prints its own warning if the status is out of date
			domain := strings.Join(args, "")
			if cmd.Flags().Changed("timeout") { // it overrides the older form --wait=DURATION
				limit = timeout
			}
			if cmd.Flags().Changed("wait") && limit > 0 {
				if err := a.waitProtected(cmd.Context(), domain, limit); err != nil {
					return err
				}
			}
			if a.format == "yaml" && !check {
				return a.showYAML(cmd, args)
			}
			if check {
				return a.checkStatus(cmd.Context(), domain)
			}
			return repeatIf(cmd.Context(), watch, func() error { return a.showStatus(cmd, args, watch, all) })
		},
	}
	c.Flags().BoolVarP(&watch, "watch", "w", false, "refresh every second")
	c.Flags().BoolVarP(&all, "all", "a", false, "also list unprotected guests")
	c.Flags().BoolVar(&check, "check", false, "print a one-line health summary, and exit with 1 if there is a problem")
	c.Flags().DurationVar(&limit, "wait", 0, "wait until all guests are protected and no host is down")
	c.Flags().Lookup("wait").NoOptDefVal = "30m"
	c.Flags().DurationVar(&timeout, "timeout", 30*time.Minute, "how long --wait waits before it exits with 1")
	c.MarkFlagsMutuallyExclusive("watch", "check")
	c.MarkFlagsMutuallyExclusive("all", "check")
	return c
}

// repeatIf calls show once, or, with watch, every second until ctx ends.
func repeatIf(ctx context.Context, watch bool, show func() error) error {
	for {
		if err := show(); err != nil || !watch {
			return err
		}
		if wait.Sleep(ctx, watchInterval) != nil {
			return nil
		}
	}
}

// statusResult is the JSON output of hamgr status. Guests is filled in only with --all.
type statusResult struct {
	apiv1.Status
	Guests []apiv1.HostGuest `json:"guests,omitempty"`
}

// showStatus prints the details of the guest in args, or otherwise the overview. The status is Stale if the node cannot
// reach the leader, and has returned the last state that it knows.
func (a *App) showStatus(cmd *cobra.Command, args []string, watch, all bool) error {
	s, err := a.Client().Status(cmd.Context())
	if err != nil {
		return err
	}
	if len(args) == 1 {
		p, err := lastKnown(s, args[0])
		if err != nil {
			return err
		}
		a.clearScreen(watch)
		if s.Stale != nil {
			a.warnf("%s", s.Stale)
		}
		return a.Print(&p, func(w io.Writer) {
			showDetails(w, p, s)
			if !watch && s.Stale == nil {
				a.showTuningHint(cmd.Context(), w, p.Protection)
			}
		})
	}
	result := statusResult{Status: s}
	if all {
		if result.Guests, err = a.allGuests(cmd.Context()); err != nil {
			return err
		}
	}
	a.clearScreen(watch)
	err = a.Print(result, func(w io.Writer) { showOverview(w, result, a.wide) })
	if err == nil && s.Leader == "" && a.OnNoLeader != nil && a.Local() {
		a.OnNoLeader()
	}
	return err
}

// lastKnown finds a protected guest, even in a status that may be out of date.
func lastKnown(s apiv1.Status, guest string) (apiv1.ProtectionStatus, error) {
	i := slices.IndexFunc(s.Protections, func(p apiv1.ProtectionStatus) bool { return p.Domain == guest })
	switch {
	case s.Stale == nil:
		return s.Guest(guest)
	case i < 0:
		return apiv1.ProtectionStatus{}, apiv1.Failure(apiv1.CodeUnreachable,
			"run hamgr status for the last known state",
			"cannot tell whether %s is protected: %s", guest, s.Stale.Reason)
	}
	return s.Protections[i], nil
}

// showOverview prints the cluster's warnings, the table of guests, and notes that explain the table.
func showOverview(w io.Writer, s statusResult, wide bool) {
	showWarnings(w, s.Status)
	if len(s.Protections) == 0 && s.Stale == nil {
		fmt.Fprintln(w, "No guests are protected. To protect one, run hamgr protect GUEST.")
	}
	head := "DOMAIN\tPRIMARY\tBACKUP\tPHASE\tMODE\tFOR"
	if wide {
		head = "DOMAIN\tPRIMARY\tBACKUP\tPHASE\tGEN\tEPOCH\tPAUSE\tDIRTY\tHELD\tFOR"
	}
	var rows [][]string
	var notes []string
	for _, p := range s.Protections {
		rows = append(rows, guestRow(p, s.Status, wide))
		notes = append(notes, guestNotes(p)...)
	}
	for _, g := range s.Guests {
		if !g.Protected {
			row := make([]string, strings.Count(head, "\t")+1)
			copy(row, []string{g.Domain, g.Node, "", "off"})
			if g.Running {
				row[3] = "unprotected"
			}
			rows = append(rows, row)
		}
	}
	if len(rows) > 0 {
		Table(w, head, rows)
	}
	for _, n := range append(notes, clusterNotes(s.Status)...) {
		fmt.Fprintln(w, singleLine(n))
	}
}

func showWarnings(w io.Writer, s apiv1.Status) {
	if s.Stale != nil {
		fmt.Fprintln(w, "warning:", s.Stale)
	} else if s.Leader == "" {
		fmt.Fprintf(w, "warning: the cluster has no leader; showing the last state known to %s\n", s.Node)
	}
	for _, l := range s.Limits {
		fmt.Fprintln(w, "warning:", l)
	}
	for _, shortage := range s.Shortages {
		fmt.Fprintln(w, "warning:", shortage)
	}
	if s.Warning != "" && len(s.Limits) == 0 {
		fmt.Fprintln(w, "warning:", s.Warning)
	}
	for _, problem := range slices.Concat(s.NodeProblems(), s.AlarmProblems) {
		fmt.Fprintln(w, "warning:", problem)
	}
}

// guestRow returns the table row of a protected guest.
func guestRow(p apiv1.ProtectionStatus, s apiv1.Status, wide bool) []string {
	if !wide {
		return []string{p.Domain, p.Primary, p.Backup, markedPhase(p, s), string(p.Mode), since(p.Since)}
	}
	pause, dirty, held := "", "", ""
	if stats := p.Stats; stats != nil && stats.Function != nil {
		held = fmt.Sprint(stats.Held)
	} else if stats != nil && stats.Epochs > 0 {
		pause, dirty, held = fmt.Sprintf("%.1fms", stats.PauseP50), fmt.Sprint(stats.DirtyP50), fmt.Sprint(stats.Held)
	}
	return []string{
		p.Domain, p.Primary, p.Backup, phaseCell(p), fmt.Sprint(p.Generation), epochCell(p),
		pause, dirty, held, since(p.Since),
	}
}

// guestNotes returns the lines below the table that are about one protected guest.
func guestNotes(p apiv1.ProtectionStatus) []string {
	notes := p.Remarks()
	if p.OutdatedQEMU != "" {
		notes = append(notes, p.Domain+" "+p.OutdatedQEMU)
	}
	if stats := p.Stats; stats != nil && stats.ClockProblem != "" && clockLoss(*stats) >= clockLossWarning {
		notes = append(notes, fmt.Sprintf("%s: the guest's clock loses up to %.1f s per minute; "+
			"install qemu-guest-agent or chrony in the guest", p.Domain, clockLoss(*stats)))
	}
	switch {
	case p.Waiting != "":
		notes = append(notes, p.Domain+" is down: "+p.Waiting)
	case p.Phase == core.Off:
		notes = append(notes, fmt.Sprintf("%s is off and will be protected when it starts; if %s fails, %s",
			p.Domain, p.Primary, p.OffAdvice()))
	case p.Phase != core.Protected && p.Reason != "":
		notes = append(notes, fmt.Sprintf("%s is %s: %s", p.Domain, p.Phase, p.Reason))
	}
	if p.Phase == core.Lost {
		notes = append(notes, fmt.Sprintf("run hamgr explain %s to see how to recover it", shell.Arg(p.Domain)))
	}
	return notes
}

// clusterNotes returns the remaining lines below the table.
func clusterNotes(s apiv1.Status) (notes []string) {
	for _, u := range s.Unprotected {
		notes = append(notes, u.String())
	}
	for _, o := range s.OlderDisks {
		notes = append(notes, o.String())
	}
	for _, n := range s.Nodes {
		if n.Room != nil { // this embedded pointer holds Kept, and is nil if the host has not responded
			for _, k := range n.Kept {
				notes = append(notes, n.Name+" "+k.String())
			}
		}
	}
	for _, g := range s.ScaleGroups {
		notes = append(notes, fmt.Sprintf("scale group %s: run hamgr scale status %s for details", g, shell.Arg(g)))
	}
	for _, f := range s.Network {
		notes = append(notes, "network: "+f.Why)
	}
	for _, n := range s.Nodes {
		if text := hostNote(n); text != "" {
			notes = append(notes, text)
		}
	}
	return notes
}

// hostNote describes a witness, or a host that is down, drained or shutting down. It returns "" for any other host.
func hostNote(n apiv1.NodeStatus) string {
	var states []string
	if (n.State != "alive" && n.State != "unknown") || n.Witness {
		states = append(states, n.Condition())
	}
	if n.Drained {
		states = append(states, "drained")
	}
	if n.Leaving {
		states = append(states, "shutting down or rebooting")
	}
	if len(states) == 0 {
		return ""
	}
	kind := "host: "
	if n.Witness {
		kind = "witness: "
	}
	return strings.Join(append([]string{kind + n.Name + " is " + strings.Join(states, " and ")}, n.Stays...), "; ")
}

// epochCell returns the length of a guest's epochs, or "auto" if checkpoints are taken on demand.
func epochCell(p apiv1.ProtectionStatus) string {
	switch {
	case p.Function: // a network function has no checkpoints
		return "none"
	case p.Mode == core.ModeRestart:
		return "-"
	case p.MaxPause > 0 && p.Mode == core.Buffer:
		return "auto"
	}
	return p.Epoch.String()
}

// phaseCell returns a guest's phase, with the progress of a sync.
func phaseCell(p apiv1.ProtectionStatus) string {
	if p.Phase == core.Syncing && p.Stats != nil && p.Stats.SyncThrottle > 0 {
		return fmt.Sprintf("%s, guest throttled by %d%%", p.Phase, p.Stats.SyncThrottle)
	}
	if p.Phase == core.Syncing && p.Stats != nil && p.Stats.SyncPercent > 0 {
		return fmt.Sprintf("%s %d%%", p.Phase, p.Stats.SyncPercent)
	}
	return string(p.Phase)
}

// markedPhase qualifies the phase "protected" if the guest would not survive the next failure or has a problem.
func markedPhase(p apiv1.ProtectionStatus, s apiv1.Status) string {
	switch {
	case p.Waiting != "":
		return "down (waiting)"
	case p.Phase != core.Protected:
		return phaseCell(p)
	case s.Stale != nil || s.Leader == "" || len(s.LimitsOf(p.Domain)) > 0:
		return "protected (at risk)"
	case len(p.Problems()) > 0:
		return "protected (degraded)"
	}
	return phaseCell(p)
}

// since formats the time that has passed since t. The result is never negative, even if t is from a faster clock.
func since(t time.Time) string { return max(0, time.Since(t)).Round(time.Second).String() }
