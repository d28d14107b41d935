package command

import (
	"cmp"
	"fmt"
	"go/doc/comment"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// tasks lists the commands of all programs, in the order of the help text.
var tasks = []struct{ title, commands string }{
	{"Getting started", "check cluster join tune protect status"},
	{"Guests", "start stop reboot console move grow solo apply unprotect"},
	{"Snapshots and backups", "snapshot backup restore rollback"},
	{"Maintenance", "drain undrain balance node config"},
	{"Diagnosis", "explain events alarm trace dashboard support-bundle"},
	{"Testing", "rehearse verify chaos"},
	{"Recovery", "disks failover release state"},
	{"Advanced", "manager token user serve witness mode"},
	{"Telecom", "scale monitor"},
}

// groupByTask sorts root's commands into the tasks. Adding a command restores the alphabetical order.
func groupByTask(root *cobra.Command) {
	rank := map[*cobra.Command]int{}
	for _, task := range tasks {
		for _, c := range root.Commands() {
			if i := slices.Index(strings.Fields(task.commands), c.Name()); i >= 0 {
				c.GroupID, rank[c] = task.title, i
			}
			if c.GroupID == task.title && !root.ContainsGroup(task.title) {
				root.AddGroup(&cobra.Group{ID: task.title, Title: task.title + ":"})
			}
		}
	}
	slices.SortStableFunc(root.Commands(), func(a, b *cobra.Command) int { return rank[a] - rank[b] })
}

// setUpHelp wraps help text to the terminal's width. In a pipe, indented lines are not wrapped.
func setUpHelp(root *cobra.Command, out io.Writer) {
	columns := cmp.Or(terminalWidth(out), 80)
	wrapped := fmt.Sprintf("FlagUsagesWrapped %d", columns)
	grouped := fmt.Sprintf("{{flagGroups . %d", columns)
	template := strings.NewReplacer("Flags:\n{{.LocalFlags.FlagUsages", grouped, "FlagUsages", wrapped)
	root.SetUsageTemplate(template.Replace(root.UsageTemplate()))
	show := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		groupByTask(root)
		// The printer for Go doc comments does the wrapping, because it treats indented lines as code.
		text := comment.Printer{TextWidth: columns, TextCodePrefix: "  "}
		c.Long = string(text.Text(new(comment.Parser).Parse(c.Long)))

		var help strings.Builder
		w := c.OutOrStdout()
		c.SetOut(&help)
		show(c, args)
		c.SetOut(w)
		fmt.Fprint(w, fitHelp(help.String(), c.Long+"\n"+c.Example, terminalWidth(w)))
	})
}

// Group makes c the parent of the given subcommands, and returns it. Without a subcommand, c prints its help.
func Group(c *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	c.Args, c.RunE = cobra.NoArgs, func(c *cobra.Command, _ []string) error { return c.Help() }
	c.AddCommand(subcommands...)
	return c
}
