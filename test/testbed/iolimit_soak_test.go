//go:build soak

package testbed

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// iopsLimit is far below the rate of checkpoints, each of which lets one of the guest's requests through.
const iopsLimit = 3

// limitedGuest protects g1 between h1 and h2. Its two disks are always busy, and share a limit.
func limitedGuest(t *testing.T, elements, limit string, flags ...string) (*Bed, *Client) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	g := b.g1(128)
	g.Dir, g.Disks = "/opt/hamgr/guest", []image.Disk{{SizeMiB: 64}, {SizeMiB: 64, Bus: "scsi"}}
	text, err := g.XML()
	must(t, err)
	text = strings.NewReplacer("<devices>", elements+"<devices>", "</disk>", limit+"</disk>").Replace(text)
	must(t, os.WriteFile(filepath.Join(b.Out, "guest", "g1.xml"), []byte(text), 0o644))
	must(t, b.makeDisks(t.Context(), "h1", g))
	onHost(t, b, "h1", "virsh -q define /opt/hamgr/guest/g1.xml && virsh -q start g1")
	must(t, b.waitLedger(t.Context()))
	return b, protect(t, b, append(flags, "--backup", "h2")...)
}

// ioTunedGuest is limitedGuest with an <iotune>, which is added while the guest is protected.
func ioTunedGuest(t *testing.T, flags ...string) (*Bed, *Client) {
	b, c := limitedGuest(t, "", "", flags...)
	for _, disk := range []string{"vda", "sda"} {
		onHost(t, b, "h1", fmt.Sprintf("virsh blkdeviotune g1 %s --group-name both --total-iops-sec %d --live", disk, iopsLimit))
	}
	return b, c
}

// diskRate returns the requests that g1 completes on a host in a second, on average over some time.
func diskRate(t *testing.T, b *Bed, host string, seconds int) float64 {
	t.Helper()
	const count = `$(virsh domstats g1 --block | awk -F= '/\.(rd|wr)\.reqs=/ {n += $2} END {print n}')`
	began, requests := time.Now(), 0.0
	_, err := fmt.Sscan(saidOn(t, b, host, fmt.Sprintf("a=%s; sleep %d; echo $((%[1]s - a))", count, seconds)), &requests)
	must(t, err)
	return requests / time.Since(began).Seconds()
}

// runUpDebt lets the guest exceed its limit by what would stop its disks for a minute.
func runUpDebt(t *testing.T, b *Bed) {
	t.Helper()
	const seconds = 5
	for excess, began := 0.0, time.Now(); excess < 60*iopsLimit; {
		if excess += (diskRate(t, b, "h1", seconds) - iopsLimit) * seconds; time.Since(began) > awaitLimit {
			t.Fatalf("the guest has exceeded its limit by only %.0f requests, which is too few for this test", excess)
		}
	}
}

// wantLimitedRate fails if the disks stand still, or have lost their limit.
func wantLimitedRate(t *testing.T, b *Bed, host string) {
	t.Helper()
	if rate := diskRate(t, b, host, 10); rate < iopsLimit/2.0 || rate > 2*iopsLimit {
		t.Errorf("got %.1f requests a second, want about %d", rate, iopsLimit)
	}
}

// TestLimitedDisksNeverStandStill ends the checkpoints of a guest that exceeds its I/O limit.
func TestLimitedDisksNeverStandStill(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *Bed){
		"unprotect": func(t *testing.T, b *Bed) { tell(t, b, "h3", "unprotect", "g1") },
		"solo":      func(t *testing.T, b *Bed) { tell(t, b, "h3", "solo", "g1", "--for", "10m") },
		"restart mode": func(t *testing.T, b *Bed) {
			before := protectedNow(t, b)
			tell(t, b, "h3", "mode", "g1", "restart")
			protectedAfter(t, b, before.Generation)
		},
		"lost backup host": func(t *testing.T, b *Bed) {
			powerOff(t, b, "h2")
			await(t, b, "g1 runs alone", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g.Phase == core.Solo })
		},
		"crash": func(t *testing.T, b *Bed) {
			onHost(t, b, "h1", `mkdir -p /run/systemd/system/hamgr.service.d
				printf '[Service]\nRestart=no\n' > /run/systemd/system/hamgr.service.d/once.conf
				systemctl daemon-reload && systemctl kill --signal=KILL hamgr`)
			// A crash during a checkpoint leaves the guest paused.
			awaitOn(t, b, "h1", `! systemctl -q is-active hamgr && virsh qemu-monitor-command g1 '{"execute": "cont"}' | grep -q return`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, _ := ioTunedGuest(t)
			runUpDebt(t, b)
			end(t, b)
			wantLimitedRate(t, b, "h1")
		})
	}
}

// TestOwnersIOLimitsWin changes a limit while hamgr keeps setting it, and then moves the guest.
func TestOwnersIOLimitsWin(t *testing.T) {
	b, c := ioTunedGuest(t)
	const has = "virsh blkdeviotune g1 sda | grep -q '^total_iops_sec *: %d$'" // libvirt asks QEMU.
	for n := range 60 {
		limit := 1 + n%2
		onHost(t, b, "h1", fmt.Sprintf("virsh blkdeviotune g1 vda --total-iops-sec %d --total-iops-sec-max 2 --live", limit))
		awaitOn(t, b, "h1", fmt.Sprintf(has, limit))
		onHost(t, b, "h1", fmt.Sprintf("sleep 0.%d; virsh dumpxml g1 | grep -q '<total_iops_sec>%d<'", n%10, limit))
	}
	onHost(t, b, "h1", fmt.Sprintf("virsh blkdeviotune g1 vda --total-iops-sec %d --total-iops-sec-max 0 --live", iopsLimit))
	tell(t, b, "h3", "move", "g1")
	verdict(t, c)
	tell(t, b, "h3", "unprotect", "g1")
	onHost(t, b, "h2", fmt.Sprintf(has, iopsLimit))
	wantLimitedRate(t, b, "h2")
}

// TestThrottleGroup lowers the limit of a protected guest's <throttlegroup>, which must also apply after a move.
func TestThrottleGroup(t *testing.T) {
	const group = "<throttlegroups><throttlegroup><group_name>both</group_name><total_iops_sec>5000</total_iops_sec>" +
		"</throttlegroup></throttlegroups>"
	b, c := limitedGuest(t, group, "<throttlefilters><throttlefilter group='both'/></throttlefilters>")
	onHost(t, b, "h1", fmt.Sprint("virsh domthrottlegroupset g1 both --live --total-iops-sec ", iopsLimit))
	waitAnswers(t, c, 20)
	tell(t, b, "h3", "move", "g1")
	verdict(t, c)
	tell(t, b, "h3", "unprotect", "g1")
	wantLimitedRate(t, b, "h2")
}
