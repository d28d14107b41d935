package testbed

import (
	"context"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/test/lab"
)

// outside contains the firewalls' addresses on the server's network, which they use for NAT.
var outside = map[string]string{Firewall: "10.79.0.202", FirewallCopy: "10.79.0.203"}

// HideClients enables NAT on fw1 now, and on its copy once that runs. The server loses its route to the clients.
func (b *Bed) HideClients(ctx context.Context) error {
	b.nat = true
	if _, err := b.Host(lab.Server).Exec(ctx, "ip", "route", "del", "10.78.0.0/24"); err != nil {
		return err
	}
	if err := b.masquerade(ctx, "h1", Firewall); err != nil {
		return err
	}
	return b.WaitPing(ctx, lab.ServerIP)
}

// masquerade configures NAT in a guest, as its administrator would on the console. A copied disk still has the
// original's outside address.
func (b *Bed) masquerade(ctx context.Context, host, guest string) error {
	const file = "/etc/systemd/network/a.network"
	script := fmt.Sprintf("sed -i 's|^Address=.*|Address=%s/24|' %s && networkctl reload && ", outside[guest], file) +
		"nft 'table ip nat { chain out { type nat hook postrouting priority srcnat; oifname enp2s0 masquerade; }; }' && " +
		fmt.Sprintf("until ip -4 -o address show enp2s0 | grep -q ' %s/'; do sleep 1; done && ", outside[guest]) +
		"ip -4 -o address show enp2s0"
	said, err := b.inGuest(ctx, host, guest, "/usr/bin/sh", "-c", script)
	if err == nil && strings.Count(said, "inet ") != 1 {
		err = fmt.Errorf("%s has other outside addresses, too: %s", guest, said)
	}
	return err
}
