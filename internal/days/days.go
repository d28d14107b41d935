// Package days adds the unit d to the durations of flags and settings.
package days

import (
	"regexp"
	"strconv"
	"time"
)

var leadingDays = regexp.MustCompile(`^(\d{1,5})d(.*)$`)

// Expand rewrites a duration such as 1d12h in the units that time.ParseDuration knows.
func Expand(text string) string {
	match := leadingDays.FindStringSubmatch(text)
	if match == nil {
		return text
	}
	days, _ := strconv.Atoi(match[1]) // The pattern allows only a few digits.
	return strconv.Itoa(24*days) + "h" + match[2]
}

// ParseDuration is time.ParseDuration with the additional unit d.
func ParseDuration(text string) (time.Duration, error) { return time.ParseDuration(Expand(text)) }
