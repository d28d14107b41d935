package status

import (
	"fmt"
	"io"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// showDown prints which guests are down, if any are.
func showDown(w io.Writer, outage string) {
	if outage != "" {
		fmt.Fprintln(w, "warning:", command.SingleLine(outage))
	}
}

// lasting returns how long a guest has been in its condition, or "" if that is unknown.
func lasting(v apiv1.GuestVerdict) string {
	if v.Since.IsZero() {
		return ""
	}
	return command.Since(v.Since)
}

// widePhase returns the phase for the details in a pipe. Scripts read it, so it has fewer remarks than the verdict.
func widePhase(p apiv1.ProtectionStatus) string {
	switch phase := p.PhaseText(); {
	case p.Verdict.AtRisk:
		return phase + " (at risk)"
	case p.Verdict.Degraded && p.Phase == core.Protected:
		return phase + " (degraded)"
	case p.Stats != nil && p.Stats.Bottleneck != "":
		return phase + " (slowed: " + string(p.Stats.Bottleneck) + ")"
	default:
		return phase
	}
}

// wideMark returns the WARNING column. It is the only one that shows an outage, because scripts read PHASE.
func wideMark(v apiv1.GuestVerdict, waiting string) string {
	switch {
	case waiting != "":
		return "waiting"
	case v.Down(), v.Condition == apiv1.GuestAtRisk:
		return string(v.Condition)
	case v.Degraded:
		return string(apiv1.GuestDegraded)
	}
	return ""
}
