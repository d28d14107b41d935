package netcheck

import (
	"fmt"
	"net/netip"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// CheckAddress returns an error if other hosts cannot rely on reaching this host at addr.
func CheckAddress(addr netip.Addr) error {
	list, err := localAddresses()
	if err != nil {
		return err
	}
	a, err := findAddress(list, addr.WithZone(""))
	if err != nil {
		return err
	}
	if why := a.problem(); why != "" {
		return fmt.Errorf("%s; this host also has %s", why, describe(stable(list)))
	}
	return nil
}

// checkLease returns a warning if addr comes from a DHCP server. Such an address works until the server assigns it to
// another host.
func checkLease(addr string) (rows []apiv1.CheckResult) {
	list, _ := localAddresses() // Without the list, there is nothing to warn about.
	for _, a := range list {
		if a.Addr().String() == addr && a.leased() && a.device != "lo" { // hamgr holds it there during a detour.
			rows = append(rows, apiv1.CheckResult{
				Name: "network", OK: true, Detail: addr + " is assigned by DHCP, and the other hosts depend on it",
				Advice: "reserve the address for this host on the DHCP server, or configure it statically",
			})
		}
	}
	return rows
}
