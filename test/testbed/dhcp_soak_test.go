//go:build soak

package testbed

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4/nclient4"
	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/netspace"
)

const leasesConfig = `
address: 10.78.0.53/24
device: br0
lease: 10m
subnets:
  - {net: 10.78.0.0/24, ranges: [10.78.0.110-10.78.0.119]}
`

// TestLeasesSurvive runs hamgr-dhcp as its package does. Clients keep their addresses when its host loses power, and
// when it is moved.
func TestLeasesSurvive(t *testing.T) {
	b := use(t)
	b.endGuest(t)
	installDHCP(t, b)
	order(t, b, "h1", "protect", "dhcp")
	protected := func(after uint64) (p apiv1.ProtectionStatus) {
		t.Helper()
		await(t, b, "dhcp protected again", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			p, _ = s.Guest("dhcp")
			return p.Phase == core.Protected && p.Generation > after
		})
		return p
	}
	p := protected(0)

	clients, owners := map[*nclient4.Client]*nclient4.Lease{}, map[string]bool{}
	join := func(number byte) {
		t.Helper()
		b.inClient(t, func() error {
			c, err := nclient4.New("eth1", nclient4.WithHWAddr(net.HardwareAddr{2, 0, 0, 0, 0, number}), nclient4.WithTimeout(time.Second), nclient4.WithRetry(60))
			if err != nil {
				return err
			}
			t.Cleanup(func() { c.Close() })
			lease, err := c.Request(t.Context())
			if err != nil {
				return err
			}
			address := lease.ACK.YourIPAddr.String()
			if clients[c] = lease; owners[address] {
				t.Errorf("got two leases for %s, want one", address)
			}
			owners[address] = true
			return b.ownAddress(t, address+"/24")
		})
	}
	renew := func() {
		t.Helper()
		began := time.Now()
		for c, lease := range clients {
			again, err := c.Renew(t.Context(), lease)
			must(t, err)
			if !again.ACK.YourIPAddr.Equal(lease.ACK.YourIPAddr) {
				t.Errorf("got the address %[2]s, want the client's previous address %[1]s",
					lease.ACK.YourIPAddr, again.ACK.YourIPAddr)
			}
		}
		t.Logf("%d clients have renewed their leases after %v", len(clients), time.Since(began))
	}
	for i := range byte(5) {
		join(i)
	}

	powerOff(t, b, p.Primary)
	renew()
	join(5)
	join(6)
	p = protected(p.Generation)
	order(t, b, p.Primary, "failover", "dhcp", "--yes")
	p = protected(p.Generation)
	renew()
	join(7)

	list := saidOn(t, b, p.Primary, "hamgr-dhcp leases")
	if t.Log("\n" + list); strings.Count(list, " leased ") != len(clients) {
		t.Errorf("got %d leases, want %d", strings.Count(list, " leased "), len(clients))
	}
	if text, err := b.Host(p.Backup).Exec(t.Context(), "hamgr-dhcp", "leases"); err == nil || !strings.Contains(text, "is not active on this host") {
		t.Errorf("got %q and error %v from the backup host, want it to be inactive", text, err)
	}
}

// installDHCP installs the files of the package hamgr-functions on each host.
func installDHCP(t *testing.T, b *Bed) {
	t.Helper()
	build := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(b.Out, "bin")+"/", "../../cmd/hamgr-dhcp")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if text, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build hamgr-dhcp: %v: %s", err, text)
	}
	unit, err := os.ReadFile("../../cmd/hamgr-functions/package/hamgr-dhcp.service")
	if err == nil {
		err = os.WriteFile(filepath.Join(b.Out, "etc", "hamgr-dhcp.service"), unit, 0o644)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(b.Out, "etc", "dhcp.yaml"), []byte(leasesConfig), 0o644)
	}
	must(t, err)
	t.Cleanup(func() {
		for _, name := range b.hosts {
			// One host is off.
			_, _ = b.Host(name).Exec(context.WithoutCancel(t.Context()), "systemctl", "stop", "hamgr-dhcp")
		}
	})
	for _, name := range b.hosts {
		onHost(t, b, name, "cp /etc/hamgr/hamgr-dhcp.service /etc/systemd/system/ && systemctl daemon-reload && systemctl start hamgr-dhcp")
	}
}

// inClient runs a function in the client host's network.
func (b *Bed) inClient(t *testing.T, f func() error) {
	t.Helper()
	must(t, netspace.Of(b.Host("client").Pid(), f))
}

// ownAddress gives the client host an address until the test ends. Call it in the client host's network.
func (b *Bed) ownAddress(t *testing.T, prefix string) error {
	link, err := netlink.LinkByName("eth1")
	if err != nil {
		return err
	}
	a, err := netlink.ParseAddr(prefix)
	if err != nil {
		return err
	}
	t.Cleanup(func() {
		b.inClient(t, func() error { return netlink.AddrDel(link, a) })
	})
	return netlink.AddrAdd(link, a)
}
