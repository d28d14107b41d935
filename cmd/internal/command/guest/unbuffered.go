package guest

import (
	"fmt"
	"io"
	"strings"

	"github.com/hamgr/hamgr/cmd/internal/guestfile"
	"github.com/hamgr/hamgr/internal/unbuffered"
)

// warnOfUnbuffered says what the owner of a guest gives up for unbuffered traffic.
func warnOfUnbuffered(w io.Writer, guest string, traffic []string) {
	if len(traffic) == 0 {
		return
	}
	fmt.Fprintf(w, "warning: %s sends %s without waiting for its replica:\n", guest, strings.Join(traffic, ", "))
	for _, warning := range unbuffered.Warnings(traffic) {
		fmt.Fprintf(w, "  - %s; %s\n", warning.Text, warning.Advice)
	}
}

// warnOfUnbufferedSteps warns for the guests whose unbuffered traffic a file changes.
func warnOfUnbufferedSteps(w io.Writer, steps []guestfile.Step) {
	for _, step := range steps {
		if traffic := step.ChangeRequest().Unbuffered; traffic != nil {
			warnOfUnbuffered(w, step.Guest, *traffic)
		}
	}
}
