package main

import (
	"fmt"
	"regexp"
	"strings"
)

// markdown builds a page from blocks, which it separates with blank lines.
type markdown struct{ strings.Builder }

func newMarkdown(title string) *markdown {
	m := &markdown{}
	fmt.Fprintf(m, "<!-- %s -->\n", generatedBy)
	m.block("# " + title)
	return m
}

func (m *markdown) block(text string) {
	if text != "" {
		m.WriteString("\n" + strings.TrimRight(text, "\n") + "\n")
	}
}

func (m *markdown) code(language, text string) {
	m.block("```" + language + "\n" + strings.TrimRight(text, "\n") + "\n```")
}

// table writes nothing if there are no rows.
func (m *markdown) table(header []string, rows [][]string) {
	if len(rows) == 0 {
		return
	}
	cell := strings.NewReplacer("|", `\|`, "\n", " ")
	var lines []string
	for _, row := range append([][]string{header}, rows...) {
		line := "|"
		for _, text := range row {
			line += " " + cell.Replace(text) + " |"
		}
		lines = append(lines, line)
	}
	m.block(lines[0] + "\n|" + strings.Repeat("---|", len(header)) + "\n" + strings.Join(lines[1:], "\n"))
}

var (
	notInAnchor = regexp.MustCompile(`[^a-z0-9 _-]`)
	markup      = regexp.MustCompile("`[^`]*`|[<*]")
)

// linkTo returns a link to a heading on the same page.
func linkTo(heading string) string {
	anchor := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
	return fmt.Sprintf("[`%s`](#%s)", heading, anchor)
}

// escape keeps plain text such as <guest> from being read as Markdown. Code spans are left alone.
func escape(text string) string {
	return markup.ReplaceAllStringFunc(text, func(match string) string {
		if match[0] == '`' {
			return match
		}
		return `\` + match
	})
}

func codeSpan(text string) string {
	if text == "" {
		return ""
	}
	return "`" + text + "`"
}
