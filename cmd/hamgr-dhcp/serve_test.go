package main

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4/nclient4"

	"github.com/hamgr/hamgr/test/station"
)

const wireConfig = `
address: 10.9.0.53/24
device: eth0
socket: %s
probe: 200ms
lease: 1m
subnets:
  - {net: 10.9.0.0/24, ranges: [10.9.0.100-10.9.0.103]}
`

// twoStations are a master and its backup.
func twoStations(t *testing.T) (master, backup *station.Station) {
	t.Helper()
	station.NewWire(t)
	host := func(number int) *station.Station {
		return station.New(t, number, write(t, fmt.Sprintf(wireConfig, t.TempDir()+"/leases")), nil)
	}
	master, backup = host(11), host(12)
	station.Protect(t, master, backup, 12)
	return master, backup
}

// TestHostDies fails over on a network with clients, and with a machine that uses an address of the range without a
// lease. The network interface of the host that takes over is created again.
func TestHostDies(t *testing.T) {
	master, backup := twoStations(t)
	station.NewMachine(t, 100)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	leases := map[*nclient4.Client]*nclient4.Lease{}
	got := map[string]bool{"10.9.0.100": true}
	join := func(number int) {
		t.Helper()
		var c *nclient4.Client
		err := station.NewMachine(t, number).Do(func() (err error) {
			c, err = nclient4.New("eth0", nclient4.WithHWAddr(machine(byte(number))), nclient4.WithRetry(20),
				nclient4.WithTimeout(time.Second))
			if err != nil {
				return err
			}
			if leases[c], err = c.Request(ctx); err != nil {
				return err
			}
			return station.AddAddress(leases[c].ACK.YourIPAddr.String() + "/24")
		})

		must(t, err)
		t.Cleanup(func() { c.Close() })
		if a := leases[c].ACK.YourIPAddr.String(); got[a] {
			t.Errorf("%s is given twice", a)
		} else {
			got[a] = true
		}
	}

	join(21)
	join(22)
	master.Kill()
	backup.TakeOver(t)
	for c, old := range leases {
		renewed, err := c.Renew(ctx, old)
		must(t, err)
		if !renewed.ACK.YourIPAddr.Equal(old.ACK.YourIPAddr) {
			t.Errorf("a client had %s, and has %s", old.ACK.YourIPAddr, renewed.ACK.YourIPAddr)
		}
	}

	backup.Replug(t, "10.9.0.53/24")
	join(23)
	c, err := loadConfig(backup.Config)
	must(t, err)
	rows, err := fetchLeaseList(c.Socket)
	var text strings.Builder
	printRows(&text, rows)
	if err != nil || len(rows) != 4 || strings.Count(text.String(), "leased") != 3 ||
		strings.Count(text.String(), "in use") != 1 {
		t.Errorf("got %v and this list, want three leases and one address in use:\n%s", err, text.String())
	}
}
