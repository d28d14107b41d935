package main

import (
	"strings"
	"testing"
)

func TestMovedTypesAreNoBreak(t *testing.T) {
	aliases := map[string]string{module + "/a.T": module + "/b.U", module + "/a.Own": module + "/a.Own"}
	for line, want := range map[string]bool{
		"./a.T: changed from T to M/b.U":                            false,
		"./c.(*X).F: changed from func(...M/a.T) to func(...M/b.U)": false,
		"./test/lab.Up: removed":                                    false,
		"./a.F: changed from func(T) to func(M/b.U, int)":           true,
		"./a.F: changed from func(Own) to func(M/b.Own)":            true,
		"./a.F: changed from func() T to func() T":                  false,
		`./a.Advice: value changed from "add a host" to "add one"`:  false,
		`./a.Mode: value changed from "buffer" to "held output"`:    true,
		"./a.I.Method: added":                                       true,
		"package M/a: removed":                                      true,
	} {
		if got := breaks("- "+strings.ReplaceAll(line, "M/", module+"/")+"\n", aliases); (len(got) > 0) != want {
			t.Errorf("%s: got the breaks %q, want a break: %v", line, got, want)
		}
	}
}
