package preflight

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// libvirt's test driver has no QEMU, so only the needs of a guest that is off can be determined.
func TestNeedsOfAGuestThatIsOff(t *testing.T) {
	h := hostWithNetworks(t)
	const cpu = `<cpu mode='host-passthrough'/>`
	off := virt.Info{Name: "g1", State: "shut off", XML: "<domain/>", Domain: domainFromXML(t, cpu)}
	n, err := NeedsOf(t.Context(), h, off, false)
	if err != nil || n.XML != off.XML || n.HostCPU != "" || len(n.Disks) != 0 {
		t.Errorf("got %+v (%v), want its definition, and no CPU or disk", n, err)
	}

	running := off
	running.State = "running"
	if n, err := NeedsOf(t.Context(), h, running, false); err == nil {
		t.Errorf("got %+v for a guest that runs, want an error from its monitor", n)
	}

	off.Domain = domainFromXML(t, "<devices>"+bootedDisk+"</devices>")
	if n, err := NeedsOf(t.Context(), h, off, false); err == nil || !strings.Contains(err.Error(), "emulator") {
		t.Errorf("got %+v (%v), want an error from the QEMU that is to read its disk", n, err)
	}
}
