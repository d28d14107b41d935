package testbed

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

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
	return "virt-install --osinfo debian13 --memory 1024 --vcpus 1 --import --disk /var/lib/libvirt/images/" + name + ".qcow2 --network bridge=br0 --network bridge=br1 --noautoconsole --name " + name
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
		{"h2", disk + FirewallCopy + ".qcow2 && " + firewallInstall(FirewallCopy) + " --print-xml > /tmp/copy.xml && virsh -q define /tmp/copy.xml"},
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

// inGuestMost is how long a command in a guest may take.
const inGuestMost = 5 * time.Minute

// inGuest runs a command through a guest's agent, because SSH cannot reach a copy that is still isolated.
func (b *Bed) inGuest(ctx context.Context, host, guest string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, inGuestMost)
	defer cancel()
	var begun struct{ Pid int }
	if err := b.askAgent(ctx, host, guest, "guest-exec", map[string]any{"path": args[0], "arg": args[1:], "capture-output": true}, &begun); err != nil {
		return "", err
	}
	for {
		var status struct {
			Exited   bool
			ExitCode int
			Out      string `json:"out-data"`
			Err      string `json:"err-data"`
		}
		if err := b.askAgent(ctx, host, guest, "guest-exec-status", map[string]any{"pid": begun.Pid}, &status); err != nil {
			return "", err
		}
		if !status.Exited {
			time.Sleep(100 * time.Millisecond)
			continue
		}
		out, err := base64.StdEncoding.DecodeString(status.Out)
		if err == nil && status.ExitCode != 0 {
			text, _ := base64.StdEncoding.DecodeString(status.Err)
			err = fmt.Errorf("%v in %s: exit status %d: %s", args, guest, status.ExitCode, text)
		}
		return string(out), err
	}
}

// agentMost is how long a guest's agent may take to start.
const agentMost = time.Minute

// askAgent repeats a request that was lost. libvirt does not forward requests while a guest is paused for a checkpoint.
func (b *Bed) askAgent(ctx context.Context, host, guest, command string, args map[string]any, answer any) error {
	question, err := json.Marshal(map[string]any{"execute": command, "arguments": args})
	if err != nil {
		return err
	}
	for limit := time.Now().Add(agentMost); ; time.Sleep(50 * time.Millisecond) {
		text, err := b.Host(host).Exec(ctx, "virsh", "-q", "qemu-agent-command", guest, string(question))
		if err == nil {
			return json.Unmarshal([]byte(text), &struct{ Return any }{answer})
		}
		if time.Now().After(limit) || ctx.Err() != nil {
			return err
		}
	}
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
