package main

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestWatchSavesAllOutput(t *testing.T) {
	var transcript strings.Builder
	u := &user{transcript: &transcript}
	watch := func(typed, script string) (string, error) {
		return u.watch(typed, exec.CommandContext(t.Context(), "sh", "-c", script))
	}

	output, err := watch("h1$ narrow", `printf '1\r2\n'`)
	if output != "2\n" || err != nil || u.differences != nil {
		t.Errorf("got %q, the error %v and the differences %v, want only the line 2", output, err, u.differences)
	}

	wide := strings.Repeat("x", columns+1)
	_, err = watch("h1$ wide", "echo "+wide)
	check.Must(t, err)
	if u.differences == nil || !strings.Contains(u.differences.Error(), "h1$ wide: this line has 101 columns") {
		t.Errorf("got the differences %v, want the wide line", u.differences)
	}

	if _, err := watch("h1$ failing", "echo why; false"); err == nil {
		t.Error("got no error from a command that failed")
	}
	if want := "h1$ narrow\n2\nh1$ wide\n" + wide + "\nh1$ failing\nwhy\n"; transcript.String() != want {
		t.Errorf("got the transcript %q, want %q", transcript.String(), want)
	}
}
