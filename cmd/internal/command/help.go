package command

import (
	"fmt"
	"go/doc/comment"
	"io"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// Older has a flag of a command go on working under its former name, which help does not show.
func Older(c *cobra.Command, former, name string) {
	f := *c.Flags().Lookup(name)
	f.Name, f.Shorthand, f.Hidden = former, "", true
	c.Flags().AddFlag(&f)
}

// Group is a command that only has others below it. Alone it shows its help.
func Group(c *cobra.Command, below ...*cobra.Command) *cobra.Command {
	c.Args, c.RunE = cobra.NoArgs, func(c *cobra.Command, _ []string) error { return c.Help() }
	c.AddCommand(below...)
	return c
}

// help has groups of commands, and lines of the terminal's width. Indented lines, such as those of a table, stay.
func help(root *cobra.Command, out io.Writer) {
	for _, name := range []string{"Guests", "Hosts", "Cluster", "When something is wrong", "Network functions"} {
		title := strings.Replace(name, "When something is wrong", "Troubleshooting", 1)
		root.AddGroup(&cobra.Group{ID: name, Title: title + ":"})
	}
	columns := 80 // for a pager
	if f, ok := out.(*os.File); ok {
		if n, _, err := term.GetSize(int(f.Fd())); err == nil && n > 0 {
			columns = n
		}
	}
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), "FlagUsages", fmt.Sprintf("FlagUsagesWrapped %d", columns)))
	show := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		text := comment.Printer{TextWidth: columns, TextCodePrefix: "  "}
		c.Long = string(text.Text(new(comment.Parser).Parse(c.Long)))
		show(c, args)
	})
}

func (a *App) name() string {
	if a.Elsewhere {
		return "hamgr-client"
	}
	return "hamgr"
}

// ordered are the commands in a text that hamgr-client has, too.
var ordered = regexp.MustCompile(`\bhamgr (apply|balance|rehearse|protect|unprotect|move|migrate|start|failover|` +
	`drain|undrain|mode|solo|scale|status|list|explain|trace|node|manager|monitor|event|events|alarm|check|tune|disks|` +
	`verify|dashboard|version)\b`)

// named has a text say how the commands in it are typed on this machine.
func (a *App) named(text string) string {
	if !a.Elsewhere {
		return text
	}
	return ordered.ReplaceAllString(text, a.name()+" $1")
}

// rename does so in the help of a command and of those below it.
func (a *App) rename(c *cobra.Command) {
	c.Long, c.Example = a.named(c.Long), a.named(c.Example)
	for _, sub := range c.Commands() {
		a.rename(sub)
	}
}

// Version is the release, or else the commit that was built.
func (a *App) Version() string {
	if a.Release != "" {
		return a.Release
	}
	info, _ := debug.ReadBuildInfo()
	if info == nil {
		return "unknown"
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" && len(s.Value) >= 12 {
			return s.Value[:12]
		}
	}
	return info.Main.Version
}

func (a *App) version() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: cobra.NoArgs, Example: "  hamgr version",
		RunE: func(*cobra.Command, []string) error {
			v := map[string]string{"version": a.Version(), "go": runtime.Version()}
			return a.Print(v, func(w io.Writer) { fmt.Fprintf(w, "%s %s (%s)\n", a.name(), v["version"], v["go"]) })
		},
	}
}
