package status

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/days"
)

// eventFilter selects the events that hamgr events shows.
type eventFilter struct {
	guest string    // Empty for all guests and hosts.
	since time.Time // Zero for all times.
}

func (f eventFilter) apply(list []core.Event) []core.Event {
	return slices.DeleteFunc(slices.Clone(list), func(e core.Event) bool {
		return (f.guest != "" && e.Domain != f.guest) || e.Time.Before(f.since)
	})
}

// parseSince parses the value of --since. A time without a zone is local time.
func parseSince(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if d, err := days.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	for _, layout := range []string{time.RFC3339, command.TimeLayout, time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, apiv1.Failure(apiv1.CodeBadRequest,
		`use a duration such as 30m, 2h or 7d, or a time such as "2026-03-01 08:00"`, "invalid --since %q", text)
}
