package command

import (
	"regexp"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var leadingDays = regexp.MustCompile(`^(\d{1,5})d(.*)$`)

// withoutDays rewrites a duration such as 1d12h in the units that time.ParseDuration knows.
func withoutDays(text string) string {
	match := leadingDays.FindStringSubmatch(text)
	if match == nil {
		return text
	}
	days, _ := strconv.Atoi(match[1]) // The pattern allows only a few digits.
	return strconv.Itoa(24*days) + "h" + match[2]
}

// parseDuration is time.ParseDuration with the additional unit d, for days.
func parseDuration(text string) (time.Duration, error) { return time.ParseDuration(withoutDays(text)) }

// durationWithDays is a duration flag that also accepts days.
type durationWithDays struct{ pflag.Value }

func (d durationWithDays) Set(text string) error { return d.Value.Set(withoutDays(text)) }

// acceptDays makes the duration flags of c and its subcommands accept days.
func acceptDays(c *cobra.Command) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() != "duration" {
			return
		}
		f.Value = durationWithDays{f.Value}
		if f.DefValue == "0s" { // The help text omits a default only if pflag recognizes it as zero.
			f.DefValue = "0"
		}
	})
	for _, sub := range c.Commands() {
		acceptDays(sub)
	}
}
