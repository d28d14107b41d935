package command

import (
	"regexp"

	"github.com/spf13/cobra"
)

// ProgramName returns the name of the program.
func (a *App) ProgramName() string {
	if a.ClientOnly {
		return "hamgr-client"
	}
	return "hamgr"
}

// clientCommand matches the mention of a hamgr command that hamgr-client also has.
var clientCommand = regexp.MustCompile(`\bhamgr (apply|balance|rehearse|protect|unprotect|move|migrate|start|` +
	`stop|reboot|console|grow|snapshot|` +
	`failover|drain|undrain|mode|solo|scale|status|list|explain|trace|node|manager|monitor|event|events|alarm|check|` +
	`tune|disks|verify|dashboard|version)\b`)

// WithProgramName rewrites the commands in a text to use this program's name, so that they can be typed as shown.
func (a *App) WithProgramName(text string) string {
	if !a.ClientOnly {
		return text
	}
	return clientCommand.ReplaceAllString(text, a.ProgramName()+" $1")
}

// adaptHelp applies WithProgramName to the help of c and all its subcommands.
func (a *App) adaptHelp(c *cobra.Command) {
	c.Long, c.Example = a.WithProgramName(c.Long), a.WithProgramName(c.Example)
	for _, sub := range c.Commands() {
		a.adaptHelp(sub)
	}
}
