package testbed

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestSlowShutdown reboots and stops a guest that takes long to shut down. It fails over during the reboot, and its
// probe fails during the stop.
func TestSlowShutdown(t *testing.T) {
	b := use(t)
	b.endGuest(t)
	g := b.g1(128)
	g.Dir = "/opt/hamgr/guest"
	text, err := g.XML()
	must(t, err)
	text = strings.Replace(text, "</cmdline>", " ledger.linger</cmdline>", 1)
	must(t, os.WriteFile(filepath.Join(b.Out, "guest", "linger.xml"), []byte(text), 0o644))
	onHost(t, b, "h1", "virsh -q define /opt/hamgr/guest/linger.xml && virsh -q start g1")
	address, _, _ := strings.Cut(g.IP, "/")
	connect := func(port, send string) {
		t.Helper()
		awaitOn(t, b, "h3", "timeout 2 bash -c '"+send+" >/dev/tcp/"+address+"/"+port+"'")
	}
	serves := func() { connect("7080", ":") }
	lingers := func() { connect("7081", ":") }
	finish := func() { connect("7081", "echo") }

	serves()
	tell(t, b, "h1", "protect", "g1")
	p := protectedNow(t, b)
	order(t, b, "h3", "reboot", "g1")
	lingers()
	kill(t, b, p.Primary, qemuG1)
	runsOn(t, b, p.Backup)
	finish()
	await(t, b, "g1 has rebooted", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g.Power.Done })
	serves()

	protectedNow(t, b)
	tell(t, b, "h1", "protect", "g1", "--probe", "tcp://"+address+":7080", "--on-failure", "restart", "--restart-after", "10s")
	order(t, b, "h3", "stop", "g1", "--wait=false")
	lingers()
	await(t, b, "the probe fails", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g.ProbeFailed != "" })
	if said, err := b.Hamgr(t.Context(), "h3", "stop", "g1", "--timeout", "12s"); !strings.Contains(said, "did not stop") {
		t.Errorf("got %q and %v, want a timeout", said, err)
	}
	finish()
	await(t, b, "g1 is off", isOff)
	for _, e := range b.since(t) {
		if e.Kind == core.Reset {
			t.Errorf("got the event %+v, want no reset during the shutdown", e)
		}
	}
	tell(t, b, "h1", "unprotect", "g1")
	b.endGuest(t)
}
