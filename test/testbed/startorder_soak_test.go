//go:build soak

package testbed

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// TestStartOrder cuts the power of all hosts. g3 starts after g2, and g2 after g1, whose host returns last. In the
// second round, that host stays off.
func TestStartOrder(t *testing.T) {
	// The hosts are stopped one after another, which must take less than the heartbeat timeout.
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	for i, host := range b.hosts {
		name, addr := fmt.Sprint("g", i+1), fmt.Sprint("10.78.0.", 201+i)
		must(t, b.Start(t.Context(), host, image.Guest{Name: name, MemoryMiB: 128, MAC: fmt.Sprintf("52:54:00:78:00:%02x", i+1), IP: addr + "/24", Disks: []image.Disk{{}}}))
		onHost(t, b, host, "virsh -q autostart "+name)
		until(t, b, func() error { return b.accepts(t, addr+":7000") })
		flags := [][]string{{}, {"--after", "g1", "--after-timeout", "60s", "--mode", "restart"}, {"--after", "g2", "--after-timeout", "2m"}}[i]
		tell(t, b, "h1", append([]string{"protect", name, "--probe", "tcp://" + addr + ":7000", "--probe-timeout", "5s"}, flags...)...)
	}
	b.startsInOrder(t, []string{"h3", "h2", "h1"}, "g1", "g2", "g3")
	waited := b.startsInOrder(t, []string{"h3", "h2"}, "g2", "g3")
	if waited < 50*time.Second {
		t.Errorf("got g2 waiting for g1 for %v, want at least 50s", waited)
	}
}

// startsInOrder cuts the power, and returns the time from the start of the hosts until that of the first guest.
func (b *Bed) startsInOrder(t *testing.T, hosts []string, guests ...string) time.Duration {
	t.Helper()
	before := await(t, b, "all protected, with autostart", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		return !slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool { return p.Phase != core.Protected || !p.Autostart })
	})
	for _, host := range b.hosts { // No manager may see the others fail.
		must(t, b.Host(host).Pause())
	}
	for _, host := range b.hosts {
		powerOff(t, b, host)
	}
	began := time.Now()
	for _, host := range hosts {
		must(t, b.Host(host).Start())
		must(t, b.Host(host).Ready(t.Context()))
	}
	answers := map[string]time.Time{}
	_, err := b.WaitStatus(t.Context(), "h3", 6*time.Minute, "the guests run", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		for _, p := range s.Protections {
			if _, seen := answers[p.Domain]; !seen && slices.Contains(guests, p.Domain) && b.accepts(t, "10.78.0.20"+p.Domain[1:]+":7000") == nil {
				answers[p.Domain] = time.Now()
			}
		}
		return len(answers) == len(guests)
	})
	must(t, err)
	events, err := b.Events(t.Context(), "h3")
	must(t, err)
	events = slices.DeleteFunc(events, func(e core.Event) bool { return e.Index <= before.Index || e.Kind != core.Restart })
	for i, e := range events {
		t.Logf("%s is started after %.1f s, and answers after %.1f s", e.Domain, e.Time.Sub(began).Seconds(), answers[e.Domain].Sub(began).Seconds())
		if own := "h" + e.Domain[1:]; e.Target != own {
			t.Fatalf("got %s booted from its replica on %s, want its own disks on %s", e.Domain, e.Target, own)
		}
		// The test polls less often than the hosts do, but a boot takes longer than its interval.
		if i >= len(guests) || e.Domain != guests[i] || i > 0 && e.Time.Before(answers[guests[i-1]].Add(-4*time.Second)) {
			t.Errorf("got the start of %s in position %d or too early, want the order %v", e.Domain, i+1, guests)
		}
	}
	if len(events) != len(guests) {
		t.Fatalf("got %d starts, want one for each of %v", len(events), guests)
	}
	return events[0].Time.Sub(began)
}

func (b *Bed) accepts(t *testing.T, addr string) error {
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	conn, err := b.dialFromClient(ctx, "tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err
}
