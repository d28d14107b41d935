package guest

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/hamgr/hamgr/cmd/internal/guestfile"
	"github.com/hamgr/hamgr/hamgr/core"
)

// applyResult is the JSON output of hamgr apply.
type applyResult struct {
	Steps  []guestfile.Step `json:"steps"`
	Others []string         `json:"others,omitempty"` // protected guests that are not in the file
	DryRun bool             `json:"dry_run,omitempty"`
}

func showSteps(w io.Writer, plan applyResult) {
	signs := map[guestfile.Action]string{guestfile.Protect: "+", guestfile.Change: "~", guestfile.Unprotect: "-"}
	for _, step := range plan.Steps {
		fmt.Fprintln(w, signs[step.Action], step.Action, step.Guest)
		for _, d := range step.Differences {
			if step.Action == guestfile.Protect {
				fmt.Fprintf(w, "    %s: %s\n", d.Key, optionValue(d.To))
			} else {
				fmt.Fprintf(w, "    %s: %s -> %s\n", d.Key, optionValue(d.From), optionValue(d.To))
			}
		}
	}
	if len(plan.Steps) == 0 {
		fmt.Fprintln(w, "nothing differs")
	}
	if len(plan.Others) > 0 {
		fmt.Fprintf(w, "Protected but not in the file: %s. Use --prune to unprotect them.\n",
			strings.Join(plan.Others, ", "))
	}
}

// optionValue formats the value of an option for a terminal or a CI log.
func optionValue(value string) string { return cmp.Or(core.CleanText(value), "(default)") }
