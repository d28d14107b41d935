//go:build soak

package testbed

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// installed makes virt-install write a definition with its defaults for a Debian guest, which boots the small guest.
// It gets three interfaces and a CD drive for the twins' commands. Only the first responds to ARP requests, because the
// others lose their links. Further options follow.
const installed = `virt-install --name $G --osinfo debian13 --memory 192 --vcpus 1 --import --check all=off \
--disk $I/$G.raw --disk device=cdrom,bus=sata \
--network bridge=br0,mac=$MAC --network bridge=br0 --network bridge=br0 \
--boot kernel=/opt/hamgr/guest/vmlinuz,initrd=/opt/hamgr/guest/initrd,\
kernel_args="console=ttyS0 quiet ledger.ip=$IP/24 sysctl.net.ipv4.conf.all.arp_ignore=1" \
--print-xml > /root/$G.xml `

// likeCockpit has the options and the metadata that Cockpit adds when it calls virt-install.
const likeCockpit = `--graphics vnc,listen=127.0.0.1 --graphics spice,listen=127.0.0.1
sed -i 's,<metadata>,&<c:data xmlns:c="https://github.com/cockpit-project/cockpit-machines">` +
	`<c:has_install_phase>false</c:has_install_phase></c:data>,' /root/$G.xml`

// TestTwinsFromInstallers compares twins with the definitions of common tools, while a client uses each twin.
func TestTwinsFromInstallers(t *testing.T) {
	for _, c := range []struct {
		name, define string
		mode         core.Mode
	}{
		{"virt-install", installed + "--graphics spice", core.Buffer},
		{"Cockpit", installed + likeCockpit, core.Checkpoint},
		{"restart", installed + "--graphics vnc --serial pty,log.file=$L/$G-pty.log,log.append=on", core.ModeRestart},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := startTwins(t, own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts}, 3), c.define)
			w.protect(c.mode)
			askers := []twin{w.plain}
			if c.mode == core.Buffer { // The other modes do not promise that a failover is invisible.
				askers = append(askers, w.protected)
			}
			for i, g := range askers {
				client := w.b.StartClientOf(t.Context(), g.address(), 10*requestEvery, uint64(i+1))
				defer verdict(t, client)
				defer waitAnswers(t, client, 5)
			}
			w.compareThroughMoves()
		})
	}
}
