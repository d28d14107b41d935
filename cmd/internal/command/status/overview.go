package status

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// showOverview prints the cluster's warnings, the table of guests, and notes that explain the table.
func showOverview(w io.Writer, s statusResult, wide bool) {
	conditions := s.Conditions()
	showDown(w, s.Outage(""))
	showWarnings(w, s.Status)
	head := "GUEST\tPRIMARY\tBACKUP\tPHASE\tMODE\tFOR"
	if wide {
		head = "GUEST\tPRIMARY\tBACKUP\tPHASE\tGEN\tEPOCH\tPAUSE\tDIRTY\tHELD\tFOR\tMODE\tWARNING"
	}

	var rows [][]string
	notes := conditions.First(slices.DeleteFunc(slices.Clone(s.Problems), concernsCluster))
	downFirst := func(a, b apiv1.ProtectionStatus) int { return conditions.Compare(a.Domain, b.Domain) }
	for _, p := range slices.SortedStableFunc(slices.Values(s.Protections), downFirst) {
		rows = append(rows, guestRow(p, wide))
		if v := p.Verdict; v.Blocked { // No problem says why.
			notes = append(notes, apiv1.Problem{Guest: p.Domain, Message: p.Domain + ": " + v.Why, Advice: v.Next})
		}
		for _, note := range guestNotes(s.Status, p) {
			notes = append(notes, apiv1.Problem{Guest: p.Domain, Message: note})
		}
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
		command.Table(w, head, rows)
	}
	if len(s.Protections) == 0 && s.Stale == nil {
		hint := "To protect one of these guests, run hamgr protect GUEST."
		if len(rows) == 0 {
			hint = "No guests are protected. To protect one, run hamgr protect GUEST."
		}
		fmt.Fprintln(w, hint)
	}

	for _, n := range append(apiv1.GroupProblems(notes), clusterNotes(s.Status)...) {
		fmt.Fprintln(w, command.SingleLine(n))
	}
	if s.Guests != nil {
		showUnlistedHosts(w, s.Nodes)
	}
}

// showUnlistedHosts names the hosts whose unprotected guests hamgr status --all lacks.
func showUnlistedHosts(w io.Writer, nodes []apiv1.NodeStatus) {
	var hosts []string
	for _, n := range nodes {
		if n.Verdict.GuestsUnknown {
			hosts = append(hosts, n.Name)
		}
	}
	if len(hosts) > 0 {
		fmt.Fprintf(w, "the unprotected guests of %s are unknown, and may be down\n", problem.JoinNames(hosts))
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
	lines := apiv1.GroupProblems(slices.DeleteFunc(slices.Clone(s.Problems), func(p apiv1.Problem) bool {
		return !concernsCluster(p) || banner != "" && p.Kind == "no-leader"
	}))
	if banner != "" {
		lines = slices.Insert(lines, 0, banner)
	}
	for _, line := range lines {
		fmt.Fprintln(w, "warning:", command.SingleLine(line))
	}
	if s.Warning != "" && len(s.Limits) == 0 && !slices.Contains(lines, s.Warning) {
		fmt.Fprintln(w, "note:", s.Warning)
	}
}

// guestRow returns the table row of a protected guest.
func guestRow(p apiv1.ProtectionStatus, wide bool) []string {
	if !wide {
		return []string{p.Domain, p.Primary, p.Verdict.Replica.Host, p.Verdict.Text, string(p.Mode), lasting(p.Verdict)}
	}
	pause, dirty, held := "", "", ""
	if stats := p.Stats; stats != nil && stats.Function != nil {
		held = fmt.Sprint(stats.Held)
	} else if stats != nil && stats.Epochs > 0 {
		pause, dirty, held = fmt.Sprintf("%.1fms", stats.PauseP50), fmt.Sprint(stats.DirtyP50), fmt.Sprint(stats.Held)
	}
	return []string{
		p.Domain, p.Primary, p.Backup, p.PhaseText(), fmt.Sprint(p.Generation), epochCell(p),
		pause, dirty, held, command.Since(p.Since), string(p.Mode), wideMark(p.Verdict, p.Waiting),
	}
}

// guestNotes returns the remarks about a protected guest that are not problems.
func guestNotes(s apiv1.Status, p apiv1.ProtectionStatus) (notes []string) {
	if p.OutdatedQEMU != "" {
		notes = append(notes, p.Domain+" "+p.OutdatedQEMU)
	}
	if note := failbackNote(s, p); note != "" {
		notes = append(notes, p.Domain+" "+note)
	}
	if p.Phase == core.Off && p.Waiting == "" {
		notes = append(notes, fmt.Sprintf("%s is off and will be protected when it starts; %s, %s",
			p.Domain, ifHostFails(s, p.Primary), s.OffAdvice(p.Protection)))
	}
	return notes
}

// ifHostFails returns the condition under which the advice for a guest that is off applies.
func ifHostFails(s apiv1.Status, host string) string {
	if slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == host && n.State == apiv1.NodeSilent }) {
		return "if " + host + " stays down"
	}
	return "if " + host + " fails"
}

// failbackNote says when a guest returns to its preferred host after a shutdown, or why it does not.
func failbackNote(s apiv1.Status, p apiv1.ProtectionStatus) string {
	var due time.Time
	if i := slices.IndexFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == p.Failback.Host }); i >= 0 {
		due = s.Nodes[i].FailbackAt
	}
	return p.FailbackNote(due)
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
	if n.Unavailable() != "" || n.Witness {
		states = append(states, n.Condition())
	}
	if left := len(n.Verdict.Left); n.Drained && left > 0 {
		states = append(states, fmt.Sprintf("draining (%d left)", left))
	} else if n.Drained {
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
