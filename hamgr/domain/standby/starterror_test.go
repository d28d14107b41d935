package standby

import (
	"strings"
	"testing"

	"libvirt.org/go/libvirt"
)

// TestExtractReason checks that only the cause remains of the message that libvirt passes on from QEMU.
func TestExtractReason(t *testing.T) {
	const message = `internal error: QEMU unexpectedly closed the monitor (vm='g1'): 2026-12-20T21:29:00.602871Z qemu-system-x86_64: -mon mode=control: warning: '-mon' is deprecated
2026-12-20T21:29:00.602871Z qemu-system-x86_64: -spice port=5900: There is no option group 'spice'
2026-12-20T21:29:00.602872Z qemu-system-x86_64: -spice port=5900: Perhaps you want to install qemu-system-modules-spice package?`
	if got := extractReason(message); got != "-spice port=5900: There is no option group 'spice'; -spice port=5900: Perhaps you want to install qemu-system-modules-spice package?" {
		t.Error(got)
	}
	killed := libvirt.Error{Message: "internal error: process exited while connecting to monitor: "}
	if got := explainStartError(killed); !strings.Contains(got.Error(), "without an error message; see its log") {
		t.Error(got)
	}
}
