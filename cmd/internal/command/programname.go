package command

import (
	"regexp"

	"github.com/spf13/cobra"
)

// name returns the name of the program.
func (a *App) name() string {
	if a.ClientOnly {
		return "hamgr-client"
	}
	return "hamgr"
}

// clientCommand matches the mention of a hamgr command that hamgr-client also has.
var clientCommand = regexp.MustCompile(`\bhamgr (apply|balance|rehearse|protect|unprotect|move|migrate|start|` +
	`stop|reboot|console|grow|` +
	`failover|drain|undrain|mode|solo|scale|status|list|explain|trace|node|manager|monitor|event|events|alarm|check|` +
	`tune|disks|verify|dashboard|version)\b`)

// withProgramName rewrites the commands in a text to use this program's name, so that they can be typed as shown.
func (a *App) withProgramName(text string) string {
	if !a.ClientOnly {
		return text
	}
	return clientCommand.ReplaceAllString(text, a.name()+" $1")
}

// adaptHelp applies withProgramName to the help of c and all its subcommands.
func (a *App) adaptHelp(c *cobra.Command) {
	c.Long, c.Example = a.withProgramName(c.Long), a.withProgramName(c.Example)
	for _, sub := range c.Commands() {
		a.adaptHelp(sub)
	}
}
