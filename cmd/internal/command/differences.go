package command

import (
	"fmt"
	"io"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// showDifferences tells the user how protection changes a guest. Warnings come last, where the user will see them.
func showDifferences(w io.Writer, guest string, list []apiv1.Difference) {
	var notes, warnings strings.Builder
	for _, d := range list {
		text := strings.TrimSuffix(d.Effect+"; "+d.Advice, "; ")
		if d.Warning {
			fmt.Fprintf(&warnings, "warning: %s: %s\n", guest, text)
		} else {
			fmt.Fprintf(&notes, "  - %s\n", text)
		}
	}
	if notes.Len() > 0 {
		fmt.Fprintf(w, "Protection changes how %s behaves:\n%s", guest, &notes)
	}
	fmt.Fprint(w, &warnings)
}
