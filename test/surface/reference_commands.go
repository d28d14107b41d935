package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/test/surface/inside"
)

func (l *list) commandsPage() string {
	m := newMarkdown("Command reference")
	m.block("This page contains the help of every command. `hamgr help COMMAND` and the man pages show the same text.")
	programs := []string{"hamgr", "hamgr-dhcp", "hamgr-nat"}
	remote := subcommands(l.programs["hamgr-client"].Root)
	var rows [][]string
	for _, c := range l.programs["hamgr"].Root.Commands {
		available := "no"
		if slices.Contains(remote, strings.TrimPrefix(c.Path, "hamgr ")) {
			available = "yes"
		}
		rows = append(rows, []string{linkTo(c.Path), escape(c.Short), available})
	}
	m.table([]string{"Command", "Description", "Also in `hamgr-client`"}, rows)
	m.block("The network functions " + linkTo(programs[1]) + " and " + linkTo(programs[2]) + " are separate programs.")
	for _, name := range programs {
		writeCommand(m, l.programs[name].Root)
	}
	return m.String()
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

func writeCommand(m *markdown, c inside.Command) {
	depth := strings.Count(c.Path, " ")
	m.block(strings.Repeat("#", max(2, depth+1)) + " " + c.Path)
	m.block(escape(c.Short) + ".")
	if strings.HasSuffix(c.Path, " completion") { // The help below it is cobra's own, and long.
		m.code("text", c.Path+" <"+strings.Join(subcommands(c), "|")+">")
		return
	}
	var usage []string
	if len(c.Commands) == 0 || takesArguments(c) {
		usage = append(usage, c.Usage)
	}
	if len(c.Commands) > 0 {
		usage = append(usage, c.Path+" <command> [flags]")
	}
	m.code("text", strings.Join(usage, "\n"))
	if len(c.Aliases) > 0 {
		m.block("Aliases: `" + strings.Join(c.Aliases, "`, `") + "`")
	}
	writeHelp(m, c.Long)
	if depth == 0 && len(c.Flags) > 0 {
		m.block("Global flags:")
	}
	m.table([]string{"Flag", "Default", "Description"}, flagRows(c.Flags))
	if c.Example != "" {
		m.block("Examples:")
		m.code("sh", unindent(c.Example))
	}
	for _, sub := range c.Commands {
		writeCommand(m, sub)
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
