//go:build soak

package testbed

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// networkManagerConfig leaves the management network to the lab.
const networkManagerConfig = "[main]\nno-auto-default=*\n[keyfile]\nunmanaged-devices=interface-name:eth0\n"

// recreateBridge replaces the lab's bridge with one that has NetworkManager's defaults, apart from its address.
const recreateBridge = `set -e
addr=$(ip -4 -o addr show br0 | awk '{print $4}')
ip link del br0
nmcli connection add type bridge ifname br0 con-name br0 ipv4.method manual ipv4.addresses $addr
nmcli connection add type ethernet ifname eth1 con-name uplink master br0
nmcli connection up uplink`

// cockpitHosts starts three hosts whose bridges NetworkManager has made, and g1 with a memory balloon on h1.
func cockpitHosts(t *testing.T) *Bed {
	conf := t.TempDir()
	must(t, os.WriteFile(filepath.Join(conf, "lab.conf"), []byte(networkManagerConfig), 0o644))
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Cockpit: true, Binds: []lab.Bind{{From: conf, To: "/etc/NetworkManager/conf.d"}}}, 3)
	for _, host := range b.Nodes() {
		awaitOn(t, b, host, "nmcli general status")
		onHost(t, b, host, recreateBridge)
		awaitOn(t, b, host, `ip -d link show br0 | grep "forward_delay 1500 .* stp_state 1"`)
	}
	t.Log(saidOn(t, b, "h1", "dpkg-query -W network-manager cockpit-ws cockpit-machines"))
	g := b.g1(128)
	g.Disks = []image.Disk{{Format: "qcow2", Idle: true}}
	must(t, errors.Join(b.WriteDomain(g), b.makeDisks(t.Context(), "h1", g)))
	onHost(t, b, "h1", `sed '/memballoon/s/none/virtio/' /opt/hamgr/guest/g1.xml > /tmp/g1.xml && virsh define /tmp/g1.xml && virsh start g1`)
	must(t, b.WaitPing(t.Context(), guestAddr))
	return b
}

// TestCockpit watches a guest in Cockpit through a move and a failover, on bridges with a spanning tree.
func TestCockpit(t *testing.T) {
	browser, b := startBrowser(t), cockpitHosts(t)
	tell(t, b, "h1", "protect", "g1")
	if said := tell(t, b, "h1", "status"); !strings.Contains(said, "while the spanning tree of br0 blocks") {
		t.Errorf("got this status, want it to mention the replica's blocked port:\n%s", said)
	}
	page := openCockpit(browser, t, b, "h1")
	awaitOn(t, b, "h1", "virsh dommemstat g1 --period 5 --live") // Not every version of Cockpit makes this call.
	c := startClient(t, b)
	waitAnswers(t, c, 20)

	began, to := time.Now(), thirdHost(protectedNow(t, b))
	t.Log(order(t, b, to, "move", "g1", to, "--yes"))
	wantForwarding(t, b, to)
	t.Logf("the move took %v", time.Since(began))
	page.awaitText("(?i)shut off|paused|does not exist")
	openCockpit(browser, t, b, to)
	p := protectedNow(t, b)
	awaitOn(t, b, p.Backup, portStates+" | grep forwarding")
	await(t, b, "the replica's port forwards", func(s apiv1.Status, g *apiv1.ProtectionStatus) bool {
		// The guest has no agent, so its clock does drift.
		others := slices.DeleteFunc(s.Problems, func(p apiv1.Problem) bool {
			return p.Kind == "clock-drift" || p.Kind == "slow-timers"
		})
		return g.Stats != nil && g.Stats.BlockedPort == "" && len(others) == 0
	})
	failed := time.Now()
	powerOff(t, b, to)
	runsOn(t, b, p.Backup)
	waitAnswers(t, c, 20)
	protectedAfter(t, b, p.Generation)
	if p.Backup != "h1" {
		page = openCockpit(browser, t, b, p.Backup)
	}
	page.awaitText("Running")
	waitAnswers(t, c, 200)
	verdict(t, c)

	move, failover := LongestGap(c.Samples(), began, failed), LongestGap(c.Samples(), failed, time.Now())
	t.Logf("the client waited at most %v during the move, and %v during the failover", move, failover)
	if max(move, failover) >= 3*time.Second {
		t.Errorf("got waits of %v for the move and %v for the failover, want less than 3s", move, failover)
	}
	wantNoDegradedAlarm(t, b, 0)
	alarms, err := b.Alarms()
	must(t, err)
	for _, a := range alarms {
		t.Log("alarm:", a.Event.Type, a.Event.Details)
	}
	followSpanningTreeAdvice(t, b, p.Backup)
}

// followSpanningTreeAdvice runs the command that hamgr check recommends on g1's host. It must not disconnect g1.
func followSpanningTreeAdvice(t *testing.T, b *Bed, host string) {
	said, _ := b.Hamgr(t.Context(), host, "check")
	command := regexp.MustCompile(`nmcli .* stp_state 0`).FindString(said)
	if command == "" {
		t.Fatalf("got this from hamgr check, want it to recommend an nmcli command:\n%s", said)
	}
	t.Log(command)
	onHost(t, b, host, command+" && nmcli -g bridge.stp connection show br0 | grep -x no")
	onHost(t, b, "client", "ping -c1 -w10 "+guestAddr)
	if said, _ := b.Hamgr(t.Context(), host, "check"); strings.Contains(said, "spanning tree") {
		t.Errorf("got this from hamgr check, want no warning about the spanning tree:\n%s", said)
	}
}
