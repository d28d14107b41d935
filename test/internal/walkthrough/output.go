package main

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
)

// number matches IPv4 addresses and the numbers that differ between runs, but not the digit in a name such as h1.
var number = regexp.MustCompile(`\b\d+(\.\d+)*( ?m?s\b)?`)

// checkOutput returns an error unless the output contains the shown lines in their order. Numbers and the width of
// columns may differ, and a word that ends in "..." stands for the rest of its line.
func checkOutput(output string, shown []string) error {
	lines := strings.Split(output, "\n")
	for _, want := range shown {
		i := slices.IndexFunc(lines, func(line string) bool { return matches(line, want) })
		if i < 0 {
			return fmt.Errorf("the page shows %q, which is missing from this output:\n%s", want, output)
		}
		lines = lines[i+1:]
	}
	return nil
}

func matches(line, shown string) bool {
	got, want := words(line), words(shown)
	if last := len(want) - 1; strings.HasSuffix(shown, "...") && len(got) > last {
		got, want = got[:last], want[:last]
	}
	return slices.Equal(got, want)
}

// words splits a line, and replaces each number with 0 unless it is an address.
func words(line string) []string {
	return strings.Fields(number.ReplaceAllStringFunc(line, func(text string) string {
		if net.ParseIP(text) != nil {
			return text
		}
		return "0"
	}))
}
