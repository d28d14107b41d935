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
		Use: "status [guest]", Aliases: []string{"list"}, Args: cobra.MaximumNArgs(1),
		Short: "List protected guests, or show one in detail",
		Long: `List the protected guests and any warnings. With a guest name, show that guest in detail.

A protected guest is marked "at risk" if it would not survive the next host failure, and "degraded" if it has another
problem. FOR is the time since the guest entered its phase. Use -o yaml to export the guests and their options for
hamgr apply.

In a pipe, or with -o wide, the mark is in the last column, WARNING, and the table has more columns. GEN counts the
changes of the guest's hosts, and EPOCH is the time between checkpoints. PAUSE and DIRTY are the median pause and the
changed memory pages of a checkpoint. HELD is the number of outgoing packets that wait for one.

With --check, print a one-line summary for monitoring, and exit with 1 unless the cluster is healthy. A healthy cluster
has a leader and N+1 capacity, all of its hosts are up or drained, all of its guests are protected without warnings, and
its alarms can be delivered. A guest's clock that loses time is listed, but does not change the exit code.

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
	s.Problems = s.AllProblems()
	showWarnings(w, s.Status)
	head := "GUEST\tPRIMARY\tBACKUP\tPHASE\tMODE\tFOR"
	if wide {
		head = "GUEST\tPRIMARY\tBACKUP\tPHASE\tGEN\tEPOCH\tPAUSE\tDIRTY\tHELD\tFOR\tMODE\tWARNING"
	}
	var rows [][]string
	notes := apiv1.DescribeProblems(slices.DeleteFunc(slices.Clone(s.Problems), concernsCluster))
	marked := marks(s.Status)
	for _, p := range s.Protections {
		rows = append(rows, guestRow(p, marked[p.Domain], wide))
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
	if len(s.Protections) == 0 && s.Stale == nil {
		hint := "To protect one of these guests, run hamgr protect GUEST."
		if len(rows) == 0 {
			hint = "No guests are protected. To protect one, run hamgr protect GUEST."
		}
		fmt.Fprintln(w, hint)
	}
	for _, n := range append(notes, clusterNotes(s.Status)...) {
		fmt.Fprintln(w, singleLine(n))
	}
}

// concernsCluster reports whether a problem is about the cluster or a host, and not about one guest.
func concernsCluster(p apiv1.Problem) bool { return p.Guest == "" }

// showWarnings prints the problems of the cluster and its hosts. The first line says if the status may be out of date.
func showWarnings(w io.Writer, s apiv1.Status) {
	banner := ""
	if s.Stale != nil {
		banner = s.Stale.String()
	} else if s.Leader == "" {
		banner = "the cluster has no leader; showing the last state known to " + s.Node
	}
	lines := apiv1.DescribeProblems(slices.DeleteFunc(slices.Clone(s.Problems), func(p apiv1.Problem) bool {
		return !concernsCluster(p) || strings.HasPrefix(banner, p.Message)
	}))
	if banner != "" {
		lines = slices.Insert(lines, 0, banner)
	}
	for _, line := range lines {
		fmt.Fprintln(w, "warning:", singleLine(line))
	}
	if s.Warning != "" && len(s.Limits) == 0 && !slices.Contains(lines, s.Warning) {
		fmt.Fprintln(w, "note:", s.Warning)
	}
}

// guestRow returns the table row of a protected guest.
func guestRow(p apiv1.ProtectionStatus, mark string, wide bool) []string {
	if !wide {
		return []string{p.Domain, p.Primary, p.Backup, markedPhase(p, mark), string(p.Mode), since(p.Since)}
	}
	pause, dirty, held := "", "", ""
	if stats := p.Stats; stats != nil && stats.Function != nil {
		held = fmt.Sprint(stats.Held)
	} else if stats != nil && stats.Epochs > 0 {
		pause, dirty, held = fmt.Sprintf("%.1fms", stats.PauseP50), fmt.Sprint(stats.DirtyP50), fmt.Sprint(stats.Held)
	}
	return []string{
		p.Domain, p.Primary, p.Backup, phaseCell(p), fmt.Sprint(p.Generation), epochCell(p),
		pause, dirty, held, since(p.Since), string(p.Mode), strings.ReplaceAll(mark, " ", "-"),
	}
}

// guestNotes returns the remarks about a protected guest that are not problems.
func guestNotes(p apiv1.ProtectionStatus) (notes []string) {
	if p.OutdatedQEMU != "" {
		notes = append(notes, p.Domain+" "+p.OutdatedQEMU)
	}
	if p.Phase == core.Off && p.Waiting == "" {
		notes = append(notes, fmt.Sprintf("%s is off and will be protected when it starts; if %s fails, %s",
			p.Domain, p.Primary, p.OffAdvice()))
	}
	return notes
}

// clusterNotes returns the remarks about the cluster that are not problems.
func clusterNotes(s apiv1.Status) (notes []string) {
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
	for _, n := range s.Nodes {
		if text := hostNote(n); text != "" {
			notes = append(notes, text)
		}
	}
	return notes
}

// hostNote describes a witness, or a host that is drained or shutting down. It returns "" for any other host.
func hostNote(n apiv1.NodeStatus) string {
	if n.Usable() {
		return ""
	}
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
	if p.Stats != nil && p.Stats.Seed != nil {
		return fmt.Sprintf("%s (seeding %d%%)", p.Phase, p.Stats.Seed.Percent)
	}
	return string(p.Phase)
}

// marks qualifies the phase of each guest that is down, would not survive the next failure, or has another fault.
func marks(s apiv1.Status) map[string]string {
	faults, marked := map[string]string{}, map[string]string{}
	for _, p := range s.AllProblems() {
		if p.Degrades {
			faults[p.Guest] = "degraded"
		}
	}
	for _, l := range s.Limits {
		for _, guest := range l.Guests {
			faults[guest] = "at risk"
		}
	}
	for _, p := range s.Protections {
		switch {
		case p.Waiting != "":
			marked[p.Domain] = "waiting"
		case p.Phase == core.Protected && (s.Leader == "" || s.Known() != nil):
			marked[p.Domain] = "at risk"
		case p.Phase == core.Protected:
			marked[p.Domain] = faults[p.Domain]
		}
	}
	return marked
}

// markedPhase returns a guest's phase with its mark.
func markedPhase(p apiv1.ProtectionStatus, m string) string {
	switch {
	case p.Waiting != "":
		return "down (" + m + ")"
	case m != "":
		return phaseCell(p) + " (" + m + ")"
	}
	return phaseCell(p)
}

// since formats the time that has passed since t. The result is never negative, even if t is from a faster clock.
func since(t time.Time) string { return max(0, time.Since(t)).Round(time.Second).String() }
