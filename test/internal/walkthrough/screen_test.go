package main

import (
	"os/exec"
	"strings"
	"testing"
)

func TestRunOnTerminal(t *testing.T) {
	for name, c := range map[string]struct {
		args  []string
		want  string
		fails bool
	}{
		"size of the output": {[]string{"sh", "-c", "stty size <&1"}, "40 100\n", false},
		"failure":            {[]string{"sh", "-c", "echo one; echo two >&2; exit 1"}, "one\ntwo\n", true},
		"missing program":    {[]string{"/missing"}, "", true},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := runOnTerminal(exec.CommandContext(t.Context(), c.args[0], c.args[1:]...))
			if got != c.want || (err != nil) != c.fails {
				t.Errorf("got %q and the error %v, want %q and a failure: %v", got, err, c.want, c.fails)
			}
		})
	}
}

func TestVisible(t *testing.T) {
	const want = "copying 100%\ndone bar\nok\n"
	if got := visible("\rcopying 5%\rcopying 100%\nlong bar\rdone\nwaiting\r       \rok\n"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCheckWidth(t *testing.T) {
	full := strings.Repeat("µ", columns)
	for name, c := range map[string]struct {
		output string
		fits   bool
	}{
		"full lines":              {full + "\n" + full + "\r" + full, true},
		"one more column":         {"a\n" + full + "x\nb\n", false},
		"overwritten line":        {full + "x\rb\n", false},
		"join command":            {"  hamgr join " + full + "\n", true},
		"text and a join command": {"run hamgr join " + full + "\n", false},
	} {
		t.Run(name, func(t *testing.T) {
			if err := checkWidth(c.output); (err == nil) != c.fits {
				t.Errorf("got the error %v, want it to fit: %v", err, c.fits)
			}
		})
	}
}
