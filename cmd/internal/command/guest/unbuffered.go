package guest

import (
	"fmt"
	"io"
	"strings"

	"github.com/hamgr/hamgr/cmd/internal/guestfile"
)

// warnOfUnbuffered says what the owner of a guest gives up for unbuffered traffic.
func warnOfUnbuffered(w io.Writer, guest string, traffic []string) {
	if len(traffic) == 0 {
		return
	}
	fmt.Fprintf(w, `warning: %s sends %s without waiting for its replica.
  After a failover, it may repeat or contradict its last packets, so keep signalling such as SIP buffered.
  Encrypted protocols (SRTP, WireGuard, QUIC) can then reuse a key stream, which can expose their contents.
  A failover also waits for the failed host's lease.
`, guest, strings.Join(traffic, ", "))
}

// warnOfUnbufferedSteps warns for the guests whose unbuffered traffic a file changes.
func warnOfUnbufferedSteps(w io.Writer, steps []guestfile.Step) {
	for _, step := range steps {
		if traffic := step.ChangeRequest().Unbuffered; traffic != nil {
			warnOfUnbuffered(w, step.Guest, *traffic)
		}
	}
}
