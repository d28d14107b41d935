package main

import (
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestHelpStartsWithTheFirstSteps(t *testing.T) {
	var out strings.Builder
	if code := run(t.Context(), []string{"--help"}, &out, &out); code != 0 {
		t.Fatalf("got exit code %d: %s", code, &out)
	}
	names := regexp.MustCompile(`(?m)^(  [a-z-]+)  .*$`).ReplaceAllString(out.String(), "$1")
	got := strings.Join(strings.Fields(names), " ")
	for _, want := range []string{
		"Getting started: check cluster join tune protect status Guests: start",
		"serve witness mode Telecom: scale monitor Additional Commands: completion help version Flags:",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant the commands %q", &out, want)
		}
	}
}

func TestAllHelpFitsATerminal(t *testing.T) {
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		args := strings.Fields(c.CommandPath() + " --help")[1:]
		for _, columns := range []uint16{80, 100} {
			help := commandtest.InTerminal(t, columns, func(w io.Writer) { run(t.Context(), args, w, w) })
			for line := range strings.SplitSeq(help, "\n") {
				if len(line) > int(columns) {
					t.Errorf("%v: got %q, want at most %d columns", args, line, columns)
				}
			}
			for line := range strings.SplitSeq(c.Example, "\n") {
				if example, _, _ := strings.Cut(line, "  # "); !strings.Contains(help, strings.TrimSpace(example)) {
					t.Errorf("%v: the example %q is broken at %d columns", args, line, columns)
				}
			}
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit((&app{&command.App{}}).root())
}
