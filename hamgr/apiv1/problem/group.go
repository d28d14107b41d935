package problem

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// groupFrom is the smallest number of similar problems that share a line.
const groupFrom = 4

// Groups puts many problems that differ only in names and figures into one group, at the position of the first. Every
// other problem is a group of its own.
func Groups(list []Problem) (groups [][]Problem) {
	list = slices.CompactFunc(slices.Clone(list), func(a, b Problem) bool { return a.String() == b.String() })
	patterns, similar := make([]string, len(list)), map[string][]Problem{}
	for i, p := range list {
		patterns[i] = p.pattern()
		similar[patterns[i]] = append(similar[patterns[i]], p)
	}
	for i := range list {
		switch group, pending := similar[patterns[i]]; {
		case !pending:
		case len(group) < groupFrom || group[0].subject() == "":
			groups = append(groups, list[i:i+1])
		default:
			groups = append(groups, group)
			delete(similar, patterns[i])
		}
	}
	return groups
}

// Others returns the sorted names of the guests or hosts that a group's problems after the first one are about.
func Others(group []Problem) (names []string) {
	for _, p := range group[1:] {
		names = append(names, p.subject())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Grouped returns the lines that describe problems to people, one for each of their Groups.
func Grouped(list []Problem) (lines []string) {
	for _, group := range Groups(list) {
		line := group[0].String()
		if len(group) > 1 {
			line += fmt.Sprintf("; %d similar messages concern %s", len(group)-1, JoinNames(Others(group)))
		}
		lines = append(lines, line)
	}
	return lines
}

func (p Problem) subject() string { return cmp.Or(p.Guest, p.Host) }

// pattern returns a problem's message without its own names, and without the words that contain digits.
func (p Problem) pattern() string {
	words := strings.FieldsFunc(p.Message, func(r rune) bool { return strings.ContainsRune(" ,;:()", r) })
	words = slices.DeleteFunc(words, func(w string) bool {
		return w == p.Guest || w == p.Host || strings.ContainsFunc(w, unicode.IsDigit)
	})
	return string(p.Kind) + " " + strings.Join(words, " ")
}
