package main

import (
	"slices"
	"strings"
)

// goneOrChanged returns the lines of an old surface that a new one lacks. The text after the colon in a line is the
// type. An optional value may become a required one.
func goneOrChanged(old, now []string) (list []string) {
	for _, line := range old {
		if slices.Contains(now, line) || slices.Contains(now, strings.TrimSuffix(line, " optional")) {
			continue
		}
		// A response of unknown shape promises nothing beyond the fields that are listed separately.
		if strings.HasPrefix(line, "answer ") && strings.HasSuffix(line, " : anything") {
			continue
		}
		item, _, typed := strings.Cut(line, ": ")
		i := slices.IndexFunc(now, func(other string) bool { return typed && strings.HasPrefix(other, item+": ") })
		if i < 0 {
			list = append(list, "gone: "+line)
		} else {
			list = append(list, "changed: "+line+", now"+strings.TrimPrefix(now[i], item+":"))
		}
	}
	return list
}
