package status

import (
	"fmt"
	"io"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// showDown prints which guests are down, if any are.
func showDown(w io.Writer, down apiv1.Outages) {
	if len(down) > 0 {
		fmt.Fprintln(w, "warning:", command.SingleLine(down.String()))
	}
}

// shownPhase returns a guest's phase for people, and how long it has lasted. The duration is empty if it is unknown.
func shownPhase(p apiv1.ProtectionStatus, mark string, down apiv1.Outages) (phase, duration string) {
	o, isDown := down[p.Domain]
	switch {
	case !isDown:
		return command.MarkedPhase(p, mark), command.Since(p.Since)
	case o.Since.IsZero():
		return o.State(), ""
	}
	return o.State(), command.Since(o.Since)
}

// wideMark returns the WARNING column. It is the only one that shows an outage, because scripts read PHASE.
func wideMark(p apiv1.ProtectionStatus, mark string, down apiv1.Outages) string {
	switch o, isDown := down[p.Domain]; {
	case !isDown, p.Waiting != "":
		return mark
	case o.Certain:
		return "down"
	}
	return "may be down"
}
