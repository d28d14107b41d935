//go:build soak

package testbed

import (
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// startFirewalld installs firewalld on a host, and configures it as the manual says.
const startFirewalld = `set -e
cp -a --remove-destination /opt/firewalld/usr /opt/firewalld/etc /
firewall-offline-cmd --zone=trusted --add-source=10.77.0.0/24 --add-source=10.78.0.0/24
systemctl daemon-reload
systemctl reload dbus
systemctl start firewalld`

// TestFirewalldReload reloads firewalld on a primary that has the default timeouts.
func TestFirewalldReload(t *testing.T) {
	files, err := lab.PrepareFirewalld(t.Context(), testLog{t})
	must(t, err)
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Binds: []lab.Bind{{From: files, To: "/opt/firewalld"}}}, 3)
	onHost(t, b, "h1", startFirewalld)
	awaitOn(t, b, "h1", "firewall-cmd --state")
	t.Log("firewalld", saidOn(t, b, "h1", "firewall-cmd --version"))
	must(t, b.StartGuest(t.Context(), "h1", 128))
	c := protect(t, b)
	survivesTenTimes(t, b, c, "firewall-cmd --reload")
	verdict(t, c)
}
