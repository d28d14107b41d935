//go:build soak

package testbed

import (
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// TestLibvirtKnowsTheRestoredGuest changes the balloon of a protected guest. After a move and after a failover, libvirt
// must report the state, the memory, the agent and the address that the guest has.
func TestLibvirtKnowsTheRestoredGuest(t *testing.T) {
	const view = `virsh domstate debian | grep -x running &&
virsh dominfo debian | grep 'Used memory: *786432 KiB' && virsh dommemstat debian | grep -x 'actual 786432' &&
virsh dumpxml debian | grep "guest_agent.0' state='connected'" &&
virsh domifaddr --source agent debian | grep ` + lab.DebianIP
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts}, 3)
	must(t, b.StartDebian(t.Context(), func(string) {},
		"virsh destroy debian && virsh setmaxmem debian 1G --config && virsh start debian"))
	tell(t, b, "h1", "protect", "debian")
	onHost(t, b, "h1", "virsh setmem debian 768M --live")
	awaitOn(t, b, "h1", view)

	tell(t, b, "h1", "move", "debian")
	p, err := b.debianProtected(t.Context(), "h1")
	must(t, err)
	awaitOn(t, b, p.Primary, view)

	powerOff(t, b, p.Primary)
	p, err = b.debianProtected(t.Context(), p.Primary)
	must(t, err)
	awaitOn(t, b, p.Primary, view)
}
