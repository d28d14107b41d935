package status

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// timelineWidth is the length, in characters, of the bar for the whole failover.
const timelineWidth = 40

func showTimeline(w io.Writer, f apiv1.Failover) {
	fmt.Fprintln(w, failoverTitle(f))
	for _, line := range failoverReasons(f) {
		fmt.Fprintln(w, line)
	}
	steps, total := timeline(f)
	fmt.Fprintf(w, "\n%9s  %9s  WHAT\n", "AFTER", "TOOK")
	width := timelineWidth
	if columns := command.Columns(w); columns > 0 { // A wrapped bar would lose its position.
		for _, step := range steps {
			width = max(1, min(width, columns-len(stepLine(step.end, step.took, step.event, ""))))
		}
	}
	for _, step := range steps {
		bar := ""
		if step.took > 0 {
			scale := time.Duration(width)
			begins, ends := int(scale*(step.end-step.took)/total), int(scale*step.end/total)
			bar = strings.Repeat(" ", begins) + strings.Repeat("#", max(1, ends-begins))
		}
		fmt.Fprintln(w, strings.TrimRight(stepLine(step.end, step.took, step.event, bar), " "))
	}
}

func stepLine(end, took time.Duration, event, bar string) string {
	return fmt.Sprintf("%9s  %9s  %-24s  %s", formatMS(end), formatMS(took), event, bar)
}
