package driver

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"testing"
)

func TestScripts(t *testing.T) {
	d := New(Lab{Host: func(string) Host { return localHost{} }})
	run := func(args ...string) func(context.Context, string, string) (string, error) {
		return func(ctx context.Context, host, script string) (string, error) {
			return d.Run(ctx, host, script, args...)
		}
	}
	const bothOutputs = "echo out; echo err >&2"
	tests := []struct {
		name    string
		run     func(ctx context.Context, host, script string) (string, error)
		script  string
		want    string
		wantErr string
	}{
		{"Run returns both outputs", run(), bothOutputs, "out\nerr\n", ""},
		{"Run passes arguments as text", run("a b", "$c"), `echo "$1,$2"`, "a b,$c\n", ""},
		{"Run continues after a failed command", run(), "false; echo out", "out\n", ""},
		{"Output omits standard error", d.Output, bothOutputs, "out\n", ""},
		{
			"Output stops at a failed command", d.Output, bothOutputs + "; false; echo late", "out\n",
			"h1: " + bothOutputs + "; false; echo late: exit status 1: out\nerr\n",
		},
		{"Feed hides the script", d.Feed, `tr '\0' ' ' </proc/$$/cmdline`, "sh -s ", ""},
		{
			"Feed reports the last status", d.Feed, "false; " + bothOutputs + "; exit 3", "out\n",
			"h1: exit status 3: out\nerr\n",
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			got, err := test.run(t.Context(), "h1", test.script)
			if got != test.want {
				t.Errorf("got output %q, want %q", got, test.want)
			}
			if test.wantErr == "" {
				if err != nil {
					t.Errorf("got error %v, want none", err)
				}
				return
			}

			var exit *exec.ExitError
			if !errors.As(err, &exit) || !strings.Contains(err.Error(), test.wantErr) {
				t.Errorf("got error %q, want an exit error with %q", err, test.wantErr)
			}
		})
	}
}
