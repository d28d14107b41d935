package testbed

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/test/lab"
)

// A lab for firewalls has a Debian guest between the client host and lab.Server, and a copy of that guest.
//
//	client -- guest network -- fw1 or fw2 -- outside -- server
const (
	Firewall     = "fw1" // on h1
	FirewallCopy = "fw2" // on h2

	FirewallGroup = "fw" // the scale group of both, while one replaces the other
)

// FirewallOptions returns the options of a lab for firewalls.
func FirewallOptions(o Options) Options {
	o.Debian, o.Outside = true, true
	o.Programs = append(o.Programs, "test/traffic/talk")
	return o
}

// firewallInstall creates a firewall guest with the given name.
func firewallInstall(name string) string {
	return "virt-install --osinfo debian13 --memory 1024 --vcpus 1 --import --disk /var/lib/libvirt/images/" + name +
		".qcow2 --network bridge=br0 --network bridge=br1 --noautoconsole --name " + name
}

// StartFirewall creates fw1 on h1, and waits until it forwards packets. Its copy is defined on h2, but not started.
func (b *Bed) StartFirewall(ctx context.Context, say func(what string)) error {
	if err := b.WaitCluster(ctx); err != nil {
		return err
	}
	say(firewallInstall(Firewall))
	const disk = "cp " + lab.DebianDisk + " /var/lib/libvirt/images/"
	for _, on := range []struct{ host, script string }{
		{"h1", disk + Firewall + ".qcow2 && " + firewallInstall(Firewall)},
		{
			"h2",
			disk + FirewallCopy + ".qcow2 && " + firewallInstall(FirewallCopy) +
				" --print-xml > /tmp/copy.xml && virsh -q define /tmp/copy.xml",
		},
		{"client", "ip route add 10.79.0.0/24 via " + lab.DebianIP},
		{lab.Server, "ip route add 10.78.0.0/24 via 10.79.0.202"},
	} {
		if _, err := b.Run(ctx, on.host, on.script); err != nil {
			return err
		}
	}
	return b.WaitPing(ctx, lab.ServerIP)
}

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
		fmt.Sprintf("until ip -4 -o address show enp2s0 | grep -q ' %s/'; do sleep 1; done && ip -4 -o address show enp2s0", outside[guest])
	said, err := b.inGuest(ctx, host, guest, "/usr/bin/sh", "-c", script)
	if err == nil && strings.Count(said, "inet ") != 1 {
		err = fmt.Errorf("%s has other outside addresses, too: %s", guest, said)
	}
	return err
}

var counted = regexp.MustCompile(`packets (\d+)`)

// Stateless returns how many packets a firewall has dropped because it did not know their flow.
func (b *Bed) Stateless(ctx context.Context, host, guest string) (int, error) {
	text, err := b.inGuest(ctx, host, guest, "/usr/sbin/nft", "list", "counter", "inet", "firewall", "stateless")
	if err != nil {
		return 0, err
	}
	found := counted.FindStringSubmatch(text)
	if found == nil {
		return 0, fmt.Errorf("no counter of %s in %q", guest, text)
	}
	return strconv.Atoi(found[1])
}

// Tracked returns how many flows a firewall tracks.
func (b *Bed) Tracked(ctx context.Context, host, guest string) (int, error) {
	text, err := b.inGuest(ctx, host, guest, "/usr/bin/cat", "/proc/sys/net/netfilter/nf_conntrack_count")
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(text))
}
