package status

import (
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// timelineStep is the interval between two consecutive moments of a failover. A moment is an event with its time.
type timelineStep struct {
	event     string        // the event that ends the step
	end, took time.Duration // from the start of the failover to that event, and the length of the step
}

// timeline returns the steps of a failover and its total length. The first step marks the start, and has no length. The
// times come from the clocks of two hosts. If one seems to go backwards, that step is also given no length.
func timeline(f apiv1.Failover) (steps []timelineStep, total time.Duration) {
	for _, m := range f.Moments {
		step := timelineStep{event: m.What, end: max(total, m.Time.Sub(f.Moments[0].Time))}
		step.took = step.end - total
		switch m.What {
		case apiv1.Ordered:
			step.event = "requested"
		case apiv1.Received:
			step.event = "command received"
		case apiv1.LastHeartbeat:
			step.event += " from " + f.From
		case apiv1.Running:
			step.event += " on " + f.To
		}
		steps, total = append(steps, step), step.end
	}
	return steps, total
}

func failoverTitle(f apiv1.Failover) string {
	text := fmt.Sprintf("%s: %s -> %s, failover %d", f.Domain, f.From, f.To, f.Generation)
	if len(f.Moments) > 0 {
		text += ", " + f.Moments[0].Time.Local().Format(command.PreciseTimeLayout)
	}
	return text
}

// failoverReasons returns the cause and the result of a failover, one line each.
func failoverReasons(f apiv1.Failover) (lines []string) {
	for _, text := range []string{f.Cause, f.Result} {
		if text != "" {
			lines = append(lines, command.LocalizeTimes(strings.ReplaceAll(text, "\n", " ")))
		}
	}
	return lines
}

func formatMS(d time.Duration) string {
	return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond))
}
