package status

import (
	"cmp"
	"fmt"
	"io"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/core"
)

// eventRowFormat has columns of fixed width, so that the rows that --follow adds later are aligned.
const eventRowFormat = "%-28s  %-12s  %-16s  %4s  %s\n"

func showEventHeader(w io.Writer) {
	fmt.Fprintf(w, eventRowFormat, "TIME", "DOMAIN", "WHAT", "GEN", "WHERE AND WHY")
}

func showEventRows(w io.Writer, list ...core.Event) {
	for _, e := range list {
		generation := "-"
		if e.Generation > 0 {
			generation = fmt.Sprint(e.Generation)
		}
		fmt.Fprintf(w, eventRowFormat, e.Time.Local().Format(command.PreciseTimeLayout),
			command.SingleLine(cmp.Or(e.Domain, "-")), shownKind(e), generation, describeEvent(e))
	}
}

// shownKind tells a planned move from a failover. The stored kind, which scripts and alarms see, is the same for both.
func shownKind(e core.Event) core.Kind {
	if e.TriggeredBy().Kind == core.TriggerPlanned {
		return "planned-move"
	}
	return e.Kind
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
	return command.SingleLine(text + command.LocalizeTimes(e.Cause))
}
