package command

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagGroupsKey is the annotation that holds a command's groups of flags, as lines of the form "title:flag flag".
const flagGroupsKey = "flag groups"

func init() { cobra.AddTemplateFunc("flagGroups", flagGroups) }

// GroupFlags lists flags under their own heading in the command's help, in the given order.
func GroupFlags(c *cobra.Command, title string, flags ...string) {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[flagGroupsKey] += title + ":" + strings.Join(flags, " ") + "\n"
}

// flagGroups returns the help for a command's own flags. Those without a group come last.
func flagGroups(c *cobra.Command, columns int) string {
	var help strings.Builder
	grouped := map[string]bool{}
	for line := range strings.Lines(c.Annotations[flagGroupsKey]) {
		title, names, _ := strings.Cut(line, ":")
		var group pflag.FlagSet
		for _, name := range strings.Fields(names) {
			group.AddFlag(forHelp(c.Flag(name)))
			grouped[name] = true
		}
		fmt.Fprintf(&help, "%s:\n%s\n", title, group.FlagUsagesWrapped(columns))
	}

	var others pflag.FlagSet
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !grouped[f.Name] {
			others.AddFlag(forHelp(f))
		}
	})
	return help.String() + "Flags:\n" + others.FlagUsagesWrapped(columns)
}

// forHelp returns a switch without its method IsBoolFlag, for which pflag would append "[=true|false]" to its name.
// Other flags are returned as they are.
func forHelp(f *pflag.Flag) *pflag.Flag {
	if f.Value.Type() != "bool" {
		return f
	}
	plain := *f
	plain.Value = struct{ pflag.Value }{f.Value}
	return &plain
}
