package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"
)

// manual is for those who make packages.
func (a *app) manual() *cobra.Command {
	return &cobra.Command{
		Use: "manual <directory>", Short: "Write the manual pages into a directory", Args: cobra.ExactArgs(1), Hidden: true, Example: "  hamgr manual /tmp/man",
		RunE: func(cmd *cobra.Command, args []string) error {
			return writeManPages(cmd.Root(), a.Version(), args[0])
		},
	}
}

// writeManPages writes a page for root and for each command below it into dir. It changes the commands' help texts.
func writeManPages(root *cobra.Command, version, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	root.DisableAutoGenTag = true
	root.Long += "\n\nThe configuration file is described in hamgr.yaml(5)."
	escapeHelp(root, map[*pflag.Flag]bool{})
	return writeManPage(root, version, dir)
}

// flagEntry matches a flag and the start of its description, which cobra puts into the same paragraph.
var flagEntry = regexp.MustCompile(`(?m)^(?:\.PP\n)?(\\fB-.*)\n\t`)

func writeManPage(c *cobra.Command, version, dir string) error {
	var page bytes.Buffer
	header := doc.GenManHeader{Section: "1", Source: "hamgr " + version, Manual: "hamgr manual"}
	if err := doc.GenMan(c, &header, &page); err != nil {
		return fmt.Errorf("render the man page of %s: %w", c.CommandPath(), err)
	}
	path := filepath.Join(dir, strings.ReplaceAll(c.CommandPath(), " ", "-")+".1")
	if err := os.WriteFile(path, flagEntry.ReplaceAll(page.Bytes(), []byte(".TP\n$1\n\\&")), 0o644); err != nil {
		return err
	}
	for _, sub := range c.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		if err := writeManPage(sub, version, dir); err != nil {
			return err
		}
	}
	return nil
}

// markdownEscaper protects plain text from cobra, which reads help as Markdown and drops <guest> as an HTML tag.
var markdownEscaper = strings.NewReplacer(`\`, `\\`, "<", `\<`, ">", `\>`, "*", `\*`, "_", `\_`, "[", `\[`, "]", `\]`)

// escapeHelp converts the help of c and its subcommands to Markdown. Commands can share flags, so done lists the flags
// that are already converted.
func escapeHelp(c *cobra.Command, done map[*pflag.Flag]bool) {
	c.Use = markdownEscaper.Replace(c.Use)
	c.Short = markdownEscaper.Replace(c.Short)
	c.Long = helpAsMarkdown(c.Long)
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !done[f] {
			done[f] = true
			_, usage := pflag.UnquoteUsage(f)
			f.Usage = markdownEscaper.Replace(usage)
		}
	})
	for _, sub := range c.Commands() {
		escapeHelp(sub, done)
	}
}

// helpAsMarkdown escapes the prose of a long help text, and turns its indented lines into code blocks.
func helpAsMarkdown(help string) string {
	var b strings.Builder
	inCode := false
	for line := range strings.Lines(help) {
		indented := strings.HasPrefix(line, " ") || strings.HasPrefix(line, "\t")
		if indented != inCode {
			b.WriteString("\n")
			inCode = indented
		}
		if indented {
			b.WriteString("    " + line)
		} else {
			b.WriteString(markdownEscaper.Replace(line))
		}
	}
	return b.String()
}
