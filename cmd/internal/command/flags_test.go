package command

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestHelpShowsSwitchesWithoutAValue(t *testing.T) {
	c := &cobra.Command{}
	c.Flags().BoolP("yes", "y", false, "ask nothing")
	c.Flags().Bool("wait", true, "wait for it")
	c.Flags().Int("rate", 0, "how fast")
	GroupFlags(c, "Consent", "yes")

	const want = `Consent:
  -y, --yes   ask nothing

Flags:
      --rate int   how fast
      --wait       wait for it (default true)
`
	if got := flagGroups(c, 80); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestHelpOmitsEmptyDefaults(t *testing.T) {
	c := &cobra.Command{}
	c.Flags().Duration("for", 0, "how long")
	c.Flags().StringSlice("after", nil, "the guests")
	if got := flagGroups(c, 80); strings.Contains(got, "default") {
		t.Errorf("got\n%swant no defaults", got)
	}
}
