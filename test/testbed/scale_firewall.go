package testbed

import (
	"context"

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
