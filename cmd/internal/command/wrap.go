package command

import (
	"regexp"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/width"
)

// This file fits text to a terminal. It only replaces spaces with line breaks, so a word or a command that is longer
// than a line stays whole, and can be copied.

const (
	// minWrapped is the width of the narrowest column in which text is wrapped.
	minWrapped = 24
	// belowIndent is the indentation of text that continues below its row, because its own column is too narrow.
	belowIndent = 4
)

var (
	// word also matches a quoted argument, path or address that contains spaces.
	word = regexp.MustCompile(`(?:'[^']*'(?:\\''[^']*')*|"[/\d][^"]*")\S*|\S+`)
	// lastColumn matches the start of a row of aligned columns, up to its last cell.
	lastColumn = regexp.MustCompile(`^.*\S  +`)
	// commented matches the program, the arguments and the comment of an indented command.
	commented = regexp.MustCompile(`^ +([\w-]+)((?:'[^']*'|\\'|[^'\\])*?)  +# (.*)`)
	// label matches the start of a message, such as "warning: ".
	label = regexp.MustCompile(`^\S{1,12}: `)

	// programs are the first words of the commands that messages suggest, and prose lists the words that end them.
	programs = strings.Fields("hamgr hamgr-client hamgr-witness virsh systemctl journalctl cp rm ip modprobe sysctl " +
		"echo chmod chown ovs-vsctl swapoff systemd-tmpfiles")
	prose = strings.Fields("a after again an and are as at because before but by can cannot does first for from " +
		"has if in instead is it its of on once or so that the there to until when which while will with would")
)

// textWidth returns the number of columns that text takes in a terminal.
func textWidth(text string) (columns int) {
	for _, r := range text {
		switch kind := width.LookupRune(r).Kind(); {
		case unicode.In(r, unicode.Mn, unicode.Me): // combines with the previous character
		case kind == width.EastAsianWide, kind == width.EastAsianFullwidth:
			columns += 2
		default:
			columns++
		}
	}
	return columns
}

// unbreakable splits text into words and commands. Each part begins with the spaces that precede it.
func unbreakable(text string) (parts []string) {
	start, end, inCommand := 0, 0, false
	for _, at := range word.FindAllStringIndex(text, -1) {
		w := text[at[0]:at[1]]
		// Several spaces separate the cells of a row, whose guest can have the name of a program.
		if inCommand && at[0] == end+1 && !slices.Contains(prose, w) {
			parts[len(parts)-1] = text[start:at[1]]
		} else {
			start = end
			parts = append(parts, text[start:at[1]])
			inCommand = slices.Contains(programs, w)
		}
		inCommand = inCommand && !strings.ContainsAny(w[len(w)-1:], ".,;:)")
		end = at[1]
	}
	if len(parts) > 0 {
		parts[len(parts)-1] += text[end:] // A prompt ends with a space.
	}
	return parts
}

// wrap breaks a line, and indents all lines but the first by hang. A long path or command is indented less, but never
// starts in the first column, where text from a guest could forge a row.
func wrap(line string, hang, columns int) string {
	if hang > columns-minWrapped {
		hang = belowIndent
	}
	var out strings.Builder
	used := 0
	for _, part := range unbreakable(line) {
		if used > 0 && used+textWidth(part) > columns {
			part = strings.TrimLeft(part, " ")
			part = strings.Repeat(" ", max(1, min(hang, columns-textWidth(part)))) + part
			out.WriteByte('\n')
			used = 0
		}
		out.WriteString(part)
		used += textWidth(part)
	}
	return out.String()
}

// fit wraps the lines of text that are wider than columns. If columns is 0, it returns the text unchanged.
func fit(text string, columns int) string {
	if columns == 0 {
		return text
	}
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if textWidth(line) > columns {
			lines[i] = fitLine(line, columns)
		}
	}
	return strings.Join(lines, "\n")
}

// fitLine continues a row under its last cell, and a message under the text that follows its label.
func fitLine(line string, columns int) string {
	indent := line[:len(line)-len(strings.TrimLeft(line, " "))]
	// A shell would run the rest of a wrapped comment, so the comment of an indented command moves above it.
	if m := commented.FindStringSubmatch(line); m != nil && slices.Contains(programs, m[1]) {
		var out strings.Builder
		for comment := range strings.SplitSeq(wrap(m[3], 0, columns-len(indent+"# ")), "\n") {
			out.WriteString(indent + "# " + strings.TrimSpace(comment) + "\n")
		}
		return out.String() + indent + m[1] + m[2]
	}
	for _, start := range []*regexp.Regexp{lastColumn, label} {
		if prefix := start.FindString(line); prefix != "" {
			return wrap(line, textWidth(prefix), columns)
		}
	}
	return wrap(line, len(indent)+2, columns)
}

// fitTable aligns rows, of which the first is the header, and wraps the last column under itself. If the columns before
// it leave no space for that, the last columns move to a line below each row, with their headings as labels.
func fitTable(rows [][]string, columns int) string {
	head := rows[0]
	starts, kept := make([]int, len(head)+1), 0
	for i := range head {
		widest, needed := 0, minWrapped
		for _, row := range rows {
			widest = max(widest, textWidth(row[i]))
			if len(unbreakable(row[i])) == 1 {
				needed = max(needed, textWidth(row[i]))
			}
		}
		starts[i+1] = starts[i] + widest + 2
		// A table of two columns can be a list of names and values, which has no headings.
		if i < 2 || starts[i]+min(widest, needed) <= columns {
			kept = i + 1
		}
	}

	var out strings.Builder
	for n, row := range rows {
		line := ""
		for i, cell := range row[:kept] {
			line += strings.Repeat(" ", starts[i]-textWidth(line)) + cell
		}
		if strings.TrimSpace(line) != "" { // A row that continues the previous one can have only moved cells.
			out.WriteString(wrap(line, starts[kept-1], columns) + "\n")
		}

		var moved []string
		for i := kept; i < len(head); i++ {
			if n > 0 && row[i] != "-" {
				moved = append(moved, head[i]+": "+row[i])
			}
		}
		if len(moved) > 0 {
			out.WriteString(wrap("  "+strings.Join(moved, ", "), belowIndent, columns) + "\n")
		}
	}
	return out.String()
}
