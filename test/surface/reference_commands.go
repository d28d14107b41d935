package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/test/surface/inside"
)

// commonFlagUses is the number of commands from which a flag that is the same in all of them is described only once.
const commonFlagUses = 3

// commandPage writes the help of commands, and omits what it would repeat.
type commandPage struct {
	*markdown
	uses      map[inside.Flag]int
	canonical map[string]string // by long help: the shortest path of a command that has it
}

func newCommandPage(root inside.Command) commandPage {
	p := commandPage{newMarkdown("Command reference"), map[inside.Flag]int{}, map[string]string{}}
	for queue := []inside.Command{root}; len(queue) > 0; queue = append(queue[1:], queue[0].Commands...) {
		c := queue[0]
		if c.Long != "" {
			if p.canonical[c.Long] != "" {
				continue
			}
			p.canonical[c.Long] = c.Path
		}
		for _, f := range c.Flags {
			p.uses[f]++
		}
	}
	return p
}

func (l *list) commandsPage() string {
	root := l.programs["hamgr"].Root
	p := newCommandPage(root)
	p.block("`hamgr help COMMAND` and the man pages show the same text. `hamgr-client` lacks the commands marked (host).")
	p.writeIndex(root, subcommands(l.programs["hamgr-client"].Root))
	p.block("The network functions " + linkTo("hamgr-dhcp") + " and " + linkTo("hamgr-nat") + " are separate programs.")
	p.writeCommonFlags()
	for _, name := range []string{"hamgr", "hamgr-dhcp", "hamgr-nat"} {
		p.writeCommand(l.programs[name].Root)
	}
	return p.String()
}

// writeIndex lists the commands by group. remote names those that hamgr-client has.
func (p commandPage) writeIndex(root inside.Command, remote []string) {
	var titles []string
	entries := map[string]string{}
	for i, name := range subcommands(root) {
		c := root.Commands[i]
		title, mark := cmp.Or(c.Group, "Other"), ""
		if !slices.Contains(remote, name) {
			mark = " (host)"
		}
		titles = append(titles, title)
		entries[title] += "- " + linkTo(c.Path) + mark + ": " + escape(c.Short) + "\n"
	}
	for _, title := range slices.Compact(titles) {
		p.block(title + ":")
		p.block(entries[title])
	}
}

var flagColumns = []string{"Flag", "Default", "Description"}

func (p commandPage) isCommon(f inside.Flag) bool { return p.uses[f] >= commonFlagUses }

func (p commandPage) writeCommonFlags() {
	var common []inside.Flag
	for f := range p.uses {
		if p.isCommon(f) {
			common = append(common, f)
		}
	}
	rows := flagRows(common)
	slices.SortFunc(rows, slices.Compare)
	p.block("## Common flags")
	p.table(flagColumns, rows)
}

// subcommands returns the names of the commands directly below c.
func subcommands(c inside.Command) (names []string) {
	for _, sub := range c.Commands {
		names = append(names, strings.TrimPrefix(sub.Path, c.Path+" "))
	}
	return names
}

// takesArguments reports whether the command's usage has required arguments.
func takesArguments(c inside.Command) bool { return strings.Contains(c.Usage, "<") }

func (p commandPage) writeCommand(c inside.Command) {
	depth := strings.Count(c.Path, " ")
	p.block(strings.Repeat("#", max(2, depth+1)) + " " + c.Path)
	if same := p.canonical[c.Long]; same != "" && same != c.Path {
		p.block("The same as " + linkTo(same) + ".")
		return
	}
	if strings.HasSuffix(c.Path, " completion") { // The help below it is cobra's own, and long.
		p.code("text", c.Path+" <"+strings.Join(subcommands(c), "|")+">")
		return
	}
	if usage := strings.Replace(c.Usage, " [flags]", "", 1); usage != c.Path {
		p.code("text", usage)
	}
	if len(c.Aliases) > 0 {
		p.block("Aliases: `" + strings.Join(c.Aliases, "`, `") + "`")
	}
	writeHelp(p.markdown, cmp.Or(c.Long, c.Short+".")) // As in the terminal, the long help replaces the summary.
	if depth == 0 {
		p.block("Global flags:")
	}
	p.writeFlags(c.Flags)
	if example := unindent(c.Example); example != "" && example != c.Path {
		p.code("sh", example)
	}
	for _, sub := range c.Commands {
		p.writeCommand(sub)
	}
}

// writeFlags describes a command's own flags, and names the common ones.
func (p commandPage) writeFlags(flags []inside.Flag) {
	p.table(flagColumns, flagRows(slices.DeleteFunc(slices.Clone(flags), p.isCommon)))
	var names []string
	for _, f := range flags {
		if p.isCommon(f) {
			names = append(names, codeSpan("--"+f.Name))
		}
	}
	if len(names) > 0 {
		p.block("[Common](#common-flags): " + strings.Join(names, ", "))
	}
}

func flagRows(flags []inside.Flag) (rows [][]string) {
	for _, f := range flags {
		name := strings.TrimSpace("--" + f.Name + " " + f.Value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if slices.Contains([]string{"false", "0", "0s", "[]"}, f.Default) {
			f.Default = ""
		}
		rows = append(rows, []string{codeSpan(name), codeSpan(f.Default), escape(f.Usage)})
	}
	return rows
}

// writeHelp converts a command's long help. Indented lines are preformatted, as they are in the terminal.
func writeHelp(m *markdown, help string) {
	indented := func(line string) bool { return strings.HasPrefix(line, " ") || strings.HasPrefix(line, "\t") }
	for paragraph := range strings.SplitSeq(help, "\n\n") {
		lines := strings.Split(strings.Trim(paragraph, "\n"), "\n")
		for len(lines) > 0 {
			preformatted := indented(lines[0])
			n := slices.IndexFunc(lines, func(line string) bool { return indented(line) != preformatted })
			n = cmp.Or(max(n, 0), len(lines))
			if text := strings.Join(lines[:n], "\n"); preformatted {
				m.code("text", unindent(text))
			} else {
				m.block(escape(text))
			}
			lines = lines[n:]
		}
	}
}

// unindent removes the first line's indentation from every line.
func unindent(text string) string {
	indent := text[:len(text)-len(strings.TrimLeft(text, " \t"))]
	return strings.ReplaceAll(strings.TrimPrefix(text, indent), "\n"+indent, "\n")
}
