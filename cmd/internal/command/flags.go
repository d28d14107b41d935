package command

import (
	"github.com/spf13/cobra"
)

// AliasFlag adds a hidden alias for a flag, so that its former name keeps working.
func AliasFlag(c *cobra.Command, former, name string) {
	f := *c.Flags().Lookup(name)
	f.Name, f.Shorthand, f.Hidden = former, "", true
	c.Flags().AddFlag(&f)
}
