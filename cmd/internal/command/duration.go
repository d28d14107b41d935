package command

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hamgr/hamgr/internal/days"
)

// durationWithDays is a duration flag that also accepts days.
type durationWithDays struct{ pflag.Value }

func (d durationWithDays) Set(text string) error { return d.Value.Set(days.Expand(text)) }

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
