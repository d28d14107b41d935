package functioncmd

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestRunReportsErrors(t *testing.T) {
	for line, want := range map[string]struct {
		code        int
		out, errOut string
	}{
		"ok -o json":   {},
		"fail":         {1, "", "fn: a; b\n"},
		"fail -o json": {1, `{"error":{"code":"failed","message":"a; b"}}` + "\n", "fn: a; b\n"},
	} {
		root := &cobra.Command{
			Use: "fn", SilenceUsage: true, SilenceErrors: true,
			RunE: func(_ *cobra.Command, args []string) error {
				return map[string]error{"fail": errors.New("a\nb")}[args[0]]
			},
		}
		root.Flags().StringP("output", "o", "", "")
		var out, errOut strings.Builder
		root.SetOut(&out)
		root.SetErr(&errOut)
		code := run(t.Context(), root, strings.Fields(line))
		if code != want.code || out.String() != want.out || errOut.String() != want.errOut {
			t.Errorf("%s: got %d, %q and %q, want %+v", line, code, &out, &errOut, want)
		}
	}
}

func TestMainExitsWithOneAfterAnError(t *testing.T) {
	const child = "FUNCTIONCMD_TEST_CHILD"
	if os.Getenv(child) != "" {
		os.Args = os.Args[:1]
		Main(&cobra.Command{Use: "fn", RunE: func(*cobra.Command, []string) error { return errors.New("it broke") }})
		return
	}
	c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	c.Env = append(os.Environ(), child+"=1")
	if out, err := c.CombinedOutput(); c.ProcessState.ExitCode() != 1 || !strings.Contains(string(out), "fn: it broke\n") {
		t.Errorf("got %v and %q, want exit code 1 and the error", err, out)
	}
}
