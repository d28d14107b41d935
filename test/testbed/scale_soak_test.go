//go:build soak

package testbed

import (
	"errors"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// firewall starts a lab with fw1 running on h1, and fw2 defined on h2. The hosts have longer timeouts, because emulated
// guests of that size leave them little CPU time.
func firewall(t *testing.T) *Bed {
	b := own(t, FirewallOptions(Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}), 3)
	must(t, b.StartFirewall(t.Context(), func(what string) { t.Log(what) }))
	return b
}

// replaced replaces fw1 with fw2, and checks that no client is disturbed.
func replaced(t *testing.T, b *Bed, meanwhile func() error) {
	t.Helper()
	say := func(what string) { t.Log(strings.TrimSpace(what)) }
	r, err := b.ReplaceFirewall(t.Context(), FirewallLoad(1), say, say, meanwhile)
	must(t, err)
	t.Logf("%d flows, %v until fw1 was off, the slowest answer after %.0f ms, %d datagrams sent again, %d packets of unknown flows, %d of them at fw1",
		r.Clients.Made, r.Took, r.Clients.SlowestMS, r.Clients.Resent, r.Wrong, r.AtOld)
	must(t, r.Verdict())
}

// cloned recreates fw2 from the disk of the running fw1, with the commands in docs/functions/firewalls.md.
func cloned(t *testing.T, b *Bed) {
	t.Helper()
	const images = "/var/lib/libvirt/images/"
	onHost(t, b, "h2", "virsh -q undefine fw2 && rm "+images+"fw2.qcow2")
	onHost(t, b, "h1", "virsh backup-begin fw1 && until virsh domjobinfo fw1 | grep -q None; do sleep 0.5; done")
	for from, to := range map[string]string{"cat " + images + "fw1.qcow2.*": images + "fw2.qcow2", "virsh dumpxml --inactive fw1": "fw1.xml"} {
		out, in := b.Host("h1").Command(t.Context(), "sh", "-c", from), b.Host("h2").Command(t.Context(), "sh", "-c", "cat > "+to)
		var err error
		in.Stdin, err = out.StdoutPipe()
		must(t, errors.Join(err, out.Start(), in.Run(), out.Wait()))
	}
	onHost(t, b, "h2", "virt-clone --original-xml fw1.xml --name fw2 --file "+images+"fw2.qcow2 --preserve-data")
}

// TestFirewallReplaced replaces the protected fw1 with its copy fw2, and cuts the power of fw1's host while it still
// has old flows. All of them must continue, and fw1 must be shut down after the last one.
func TestFirewallReplaced(t *testing.T) {
	b := firewall(t)
	cloned(t, b)
	tell(t, b, "h1", "protect", Firewall, "--backup", control)
	replaced(t, b, func() error {
		_, err := b.Host("h1").PowerOff()
		return err
	})
}

// TestNATReplaced replaces a firewall that translates its clients' addresses.
func TestNATReplaced(t *testing.T) {
	b := firewall(t)
	must(t, b.HideClients(t.Context()))
	replaced(t, b, func() error { return nil })
}
