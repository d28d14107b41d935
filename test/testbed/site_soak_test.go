//go:build soak

package testbed

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// battery is how long the hosts may take to shut down.
const battery = 90 * time.Second

// siteGuests are db1 in buffer mode, and web1 in restart mode, which starts after it. Both have autostart.
var siteGuests = []string{"db1", "web1"}

// TestSiteStopsAndStarts stops and starts all guests with one command each, and then shuts the hosts down under them.
func TestSiteStopsAndStarts(t *testing.T) {
	b := newSite(t, Options{})
	before := b.awaitSite(t)
	t.Log(saidOn(t, b, "h3", "hamgr stop --all 2>&1"))
	b.wantCleanShutdowns(t)
	t.Log(saidOn(t, b, "h3", "hamgr start --all 2>&1"))
	events, err := b.Events(t.Context(), "h3")
	must(t, err)
	var steps []string
	for _, e := range events {
		if e.Index > before.Index && slices.Contains([]core.Kind{core.StopRequested, core.ShutDown, core.Start}, e.Kind) {
			steps = append(steps, e.Domain)
		}
	}
	if want := []string{"web1", "web1", "db1", "db1", "db1", "web1"}; !slices.Equal(steps, want) {
		t.Errorf("got requests, shutdowns and starts of %v, want %v", steps, want)
	}

	b.awaitSite(t)
	b.cycleSite(t, 2*time.Second, "h1", "h2", "h3")

	// All hosts stop at once. web1 is booting, so it misses the first request.
	tell(t, b, "h1", "reboot", "web1", "--force")
	b.cycleSite(t, 0, "h3", "h2", "h1")
}

// TestSiteWithWitnessShutsDown has two hosts, on which libvirt-guests is disabled, as some distributions ship it.
func TestSiteWithWitnessShutsDown(t *testing.T) {
	b := newSite(t, Options{Serve: func(args []string) []string {
		if !slices.Contains(args, "h3") {
			return args
		}
		return []string{args[0], "witness", "--identity", identityDir + "h3"}
	}}, "systemctl disable --now libvirt-guests")
	b.awaitSite(t)
	b.cycleSite(t, 3*time.Second, "h1", "h2", "h3")
	b.cycleSite(t, 3*time.Second, "h3", "h1", "h2")
}

// newSite runs the scripts on each of three nodes, and then protects siteGuests on h1.
func newSite(t *testing.T, o Options, scripts ...string) *Bed {
	t.Helper()
	o.Hosts, o.Kind, o.Config = 3, lab.Stock, slowHosts
	b := own(t, o, 3)
	for _, host := range b.hosts {
		for _, script := range scripts {
			onHost(t, b, host, script)
		}
	}
	for i, name := range siteGuests {
		addr := fmt.Sprint("10.78.0.", 201+i)
		must(t, b.Start(t.Context(), "h1", image.Guest{
			Name: name, MemoryMiB: 128, MAC: fmt.Sprintf("52:54:00:78:00:%02x", i+1), IP: addr + "/24", Disks: []image.Disk{{}},
		}))
		onHost(t, b, "h1", "virsh -q autostart "+name)
		until(t, b, func() error { return b.accepts(t, addr+":7000") })
	}
	tell(t, b, "h1", "protect", "db1", "--probe", "tcp://"+guestAddr+":7000", "--probe-timeout", "5s")
	tell(t, b, "h1", "protect", "web1", "--mode", "restart", "--after", "db1")
	return b
}

// awaitSite waits until all guests serve, and are protected.
func (b *Bed) awaitSite(t *testing.T) (last apiv1.Status) {
	t.Helper()
	_, err := b.WaitStatus(t.Context(), "h1", 5*time.Minute, "the guests are back",
		func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			last = s
			for i, name := range siteGuests {
				p, _ := s.Guest(name)
				if p.Phase != core.Protected || !p.Autostart || b.accepts(t, fmt.Sprintf("10.78.0.%d:7000", 201+i)) != nil {
					return false
				}
			}
			return true
		})
	must(t, err)
	return last
}

// cycleSite shuts the nodes down as a UPS would, while db1 writes records, and then restores the power.
func (b *Bed) cycleSite(t *testing.T, gap time.Duration, order ...string) {
	t.Helper()
	r := b.startRecorder(t)
	r.more(t, 3)
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), battery)
	defer cancel()
	for _, host := range order {
		onHost(t, b, host, "systemctl poweroff --no-block")
		time.Sleep(gap) // The hosts poll the UPS at different times.
	}
	for _, host := range order {
		must(t, b.Host(host).AwaitOff(ctx))
		log, _ := os.ReadFile(filepath.Join(b.Out, "logs", host, "hamgr-guests.log"))
		t.Logf("%s is off at %s\n%s", host, time.Now().Format(time.TimeOnly), log)
	}
	t.Logf("%v, %v apart: all are off after %v", order, gap, time.Since(began).Round(time.Second))
	r.Stop()
	b.wantCleanShutdowns(t)

	for _, host := range order {
		must(t, b.Host(host).Start())
	}
	b.awaitSite(t)
	r.check(t)
}

// wantCleanShutdowns checks that the kernel of each guest turned it off. Each QEMU starts a new console log.
func (b *Bed) wantCleanShutdowns(t *testing.T) {
	t.Helper()
	for _, guest := range siteGuests {
		var newest time.Time
		var text []byte
		for _, host := range b.hosts {
			file := filepath.Join(b.Out, "logs", host, guest+"-console.log")
			if info, err := os.Stat(file); err == nil && info.ModTime().After(newest) {
				newest = info.ModTime()
				text, err = os.ReadFile(file)
				must(t, err)
			}
		}
		if !strings.Contains(string(text), "reboot: Power down") {
			t.Errorf("%s did not shut down cleanly; its console shows:\n%s", guest, text)
		}
	}
}
