package status

import (
	"fmt"
	"io"
	"strings"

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
	for _, step := range steps {
		bar := ""
		if step.took > 0 {
			begins, ends := int(timelineWidth*(step.end-step.took)/total), int(timelineWidth*step.end/total)
			bar = strings.Repeat(" ", begins) + strings.Repeat("#", max(1, ends-begins))
		}
		line := fmt.Sprintf("%9s  %9s  %-24s  %s", formatMS(step.end), formatMS(step.took), step.event, bar)
		fmt.Fprintln(w, strings.TrimRight(line, " "))
	}
}
