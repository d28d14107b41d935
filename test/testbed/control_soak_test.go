//go:build soak

package testbed

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// TestControlFromAnotherHost uses the console, the display, reboot and stop from a host that never runs the guest.
func TestControlFromAnotherHost(t *testing.T) {
	b := own(t, Options{Hosts: 3}, 3)
	must(t, b.WriteDomain(b.g1(128)))
	onHost(t, b, "h1", `tr -d '\n' </opt/hamgr/guest/g1.xml |
sed 's|<serial .*</serial>|<serial type="pty"/><graphics type="vnc"><listen type="none"/></graphics>|' >/tmp/g1.xml
virsh -q define /tmp/g1.xml && virsh -q start g1`)
	address, _, _ := strings.Cut(b.g1(128).IP, "/")
	must(t, b.WaitPing(t.Context(), address))
	tell(t, b, "h3", "protect", "g1", "--backup", "h2")
	before := protectedNow(t, b)
	onHost(t, b, "h2", `hamgr solo g1 -- virsh domblklist g1; test $? = 125`)
	if now := protectedNow(t, b); now.Generation != before.Generation {
		t.Errorf("got generation %d after a refused solo, want %d", now.Generation, before.Generation)
	}

	onHost(t, b, "h3", `mkfifo /tmp/keys
setsid -f hamgr console g1 <>/tmp/keys >/tmp/console 2>&1
setsid -f hamgr console g1 --vnc --listen 127.0.0.1:5909 </dev/null >/tmp/vnc 2>&1`)
	works := func(host string) {
		awaitOn(t, b, "h3", "grep -q 'connected to g1 on "+host+"' /tmp/console")
		onHost(t, b, "h3", "echo typed-for-"+host+" >/tmp/keys") // The guest's terminal echoes it.
		awaitOn(t, b, "h3", "grep -q typed-for-"+host+" /tmp/console")
		awaitOn(t, b, "h3", "bash -c 'head -c 3 </dev/tcp/127.0.0.1/5909' | grep -q RFB")
	}
	works("h1")
	for i, flags := range [][]string{nil, {"--force"}} {
		tell(t, b, "h3", append([]string{"reboot", "g1"}, flags...)...)
		awaitOn(t, b, "h3", fmt.Sprintf(`test $(sed -n '/typed-for/,$p' /tmp/console | grep -c 'ready on') = %d`, i+1))
	}
	protectedNow(t, b)
	powerOff(t, b, "h1")
	works("h2")

	tell(t, b, "h3", "stop", "g1")
	awaitOn(t, b, "h3", "grep -q 'g1 is off' /tmp/console")
	tell(t, b, "h3", "start", "g1")
	tell(t, b, "h3", "stop", "g1", "--force")
	await(t, b, "g1 is off", isOff)
	events := tell(t, b, "h3", "events", "g1")
	for _, kind := range []core.Kind{core.ConsoleOpened, core.RebootRequested, core.StopRequested} {
		if !strings.Contains(events, string(kind)) {
			t.Errorf("got these events, want %s among them:\n%s", kind, events)
		}
	}
}
