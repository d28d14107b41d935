package functioncmd

import (
	"errors"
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
