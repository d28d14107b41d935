package command

import (
	"regexp"
	"time"
)

// Tables show times in the local time zone, and name that zone because the hosts may use another. JSON uses RFC 3339.
const (
	TimeLayout = "2006-01-02 15:04:05 MST"
	// PreciseTimeLayout is for events, many of which can occur within a second.
	PreciseTimeLayout = "2006-01-02 15:04:05.000 MST"
)

var rfc3339Time = regexp.MustCompile(`\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)`)

// LocalizeTimes converts the RFC 3339 timestamps in a text to the local time zone.
func LocalizeTimes(text string) string {
	return rfc3339Time.ReplaceAllStringFunc(text, func(s string) string {
		t, err := time.Parse(time.RFC3339, s)
		if err != nil {
			return s
		}
		return t.Local().Format(TimeLayout)
	})
}

// Since formats the time that has passed since t. The result is never negative, even if t is from a faster clock.
func Since(t time.Time) string { return max(0, time.Since(t)).Round(time.Second).String() }
