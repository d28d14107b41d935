package status

import (
	"fmt"
	"io"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/core"
)

// showProblems prints a paragraph that lists problems, or nothing if there are none.
func showProblems(w io.Writer, lines []string) {
	if len(lines) == 0 {
		return
	}
	fmt.Fprintln(w, "Problems:")
	for _, line := range lines {
		fmt.Fprintln(w, "  "+command.SingleLine(line))
	}
	fmt.Fprintln(w)
}

// showHostFailures prints what the failure of each host would do to the protected guests.
func showHostFailures(w io.Writer, hosts []core.HostDeath) {
	fmt.Fprintln(w, "If a host fails now:")
	for _, h := range hosts {
		if len(h.Guests) == 0 {
			fmt.Fprintf(w, "  %-12s  no protected guests or replicas on this host\n", h.Node)
		}
		name := h.Node
		for _, g := range h.Guests {
			fmt.Fprintf(w, "  %-12s  %s: %s\n", name, g.Domain, g.Outcome)
			name = ""
		}
	}
}

func showExplanation(w io.Writer, e core.Explanation) {
	fmt.Fprintf(w, "%s has been %s for %s", e.Domain, e.Phase, command.Since(e.Since))
	if e.Because != "" {
		fmt.Fprintf(w, "\nReason: %s", e.Because)
	}
	if e.Scale != "" {
		fmt.Fprintf(w, "\n%s", e.Scale)
	}

	fmt.Fprintf(w, "\nNext step: %s\n\n", e.Next)
	showProblems(w, e.Problems)
	fmt.Fprintln(w, "If a host fails now:")
	for _, d := range e.IfDead {
		fmt.Fprintf(w, "  %-12s  %s\n", d.Node, d.Outcome)
	}

	for _, part := range []struct {
		title string
		hosts []core.Unfit
	}{
		{"Unsuitable as backup host", e.Unfit},
		{"Configuration differences between hosts", e.Differ},
		{"Network problems between hosts", e.Network},
	} {
		if len(part.hosts) > 0 {
			fmt.Fprintf(w, "\n%s:\n", part.title)
		}
		for _, u := range part.hosts {
			fmt.Fprintf(w, "  %-12s  %s\n", u.Node, u.Why)
		}
	}

	fmt.Fprintln(w, "\nRecent events:")
	for _, x := range e.Events {
		fmt.Fprintf(w, "  %s  %-13s  %s\n", x.Time.Local().Format(command.PreciseTimeLayout), x.Kind, describeEvent(x))
	}
}
