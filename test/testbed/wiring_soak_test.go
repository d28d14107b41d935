//go:build soak

package testbed

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// wiredGuest starts a lab with g1 on h1 and its replica on h2, in which the hosts have exchanged probes.
func wiredGuest(t *testing.T, hosts int, flags ...string) (*Bed, *Client) {
	t.Helper()
	b := own(t, Options{Hosts: hosts, Kind: lab.Stock}, hosts)
	startForRestart(t, b, false) // That mode needs disks.
	c := protect(t, b, flags...)
	awaitGuestNetwork(t, b, core.HealthOK, b.hosts...)
	time.Sleep(5 * time.Second)
	return b, c
}

// wantRescue checks that g1, which has just been cut off, answers from another host within 15 seconds.
func wantRescue(t *testing.T, b *Bed, c *Client, to string) {
	t.Helper()
	began := time.Now()
	runsOn(t, b, to)
	must(t, b.WaitPing(t.Context(), guestAddr))
	took := time.Since(began)
	t.Logf("g1 answers from %s after %v", to, took)
	if limit := b.patience * 15 * time.Second; took > limit {
		t.Errorf("got an outage of %v, want at most %v", took, limit)
	}
	waitAnswers(t, c, 20)
	verdict(t, c)
}

func TestSilentPort(t *testing.T) {
	b, c := wiredGuest(t, 3)
	p := protectedNow(t, b)
	reconnect, err := b.Host(p.Primary).Silence("guest")
	must(t, err)
	wantRescue(t, b, c, p.Backup)
	if got := protectedAfter(t, b, p.Generation).Backup; got == p.Primary {
		t.Errorf("got the new replica on %s, want it on a connected host", got)
	}

	must(t, reconnect())
	awaitNetworkAlarm(t, b, p.Primary, "up")
}

// TestFlappingCableWithTwoHosts also checks that a replica is rebuilt and kept behind a broken cable.
func TestFlappingCableWithTwoHosts(t *testing.T) {
	b, c := wiredGuest(t, 2)
	p := protectedNow(t, b)
	must(t, b.Host("h1").Cut("guest"))
	wantRescue(t, b, c, "h2")
	protectedAfter(t, b, p.Generation)

	before := awaitGuestNetwork(t, b, core.HealthFailed, "h1")
	for range 5 {
		must(t, b.Host("h1").Heal("guest"))
		time.Sleep(4 * time.Second)
		must(t, b.Host("h1").Cut("guest"))
		time.Sleep(2 * time.Second)
	}
	for _, r := range awaitGuestNetwork(t, b, core.HealthFailed, "h1").Parts["h1"] {
		if r.Relapses > 1 {
			t.Errorf("got %+v, want the cable to stay failed after its first relapse", r)
		}
	}
	wantNoMoveSince(t, b, before)
}

func TestBrokenCableInOtherModes(t *testing.T) {
	for _, mode := range []string{"restart", "checkpoint"} {
		t.Run(mode, func(t *testing.T) {
			b, c := wiredGuest(t, 3, "--mode", mode)
			p := protectedNow(t, b)
			must(t, b.Host(p.Primary).Cut("guest"))
			wantRescue(t, b, c, p.Backup)
		})
	}
}

// TestSilentPortWithTwoHosts checks that neither host is blamed, because two hosts cannot tell which of them is cut off.
func TestSilentPortWithTwoHosts(t *testing.T) {
	b, c := wiredGuest(t, 2)
	verdict(t, c)
	onHost(t, b, "h2", plugWrongPort)
	awaitGuestNetwork(t, b, core.HealthUnknown, "h1", "h2")
	onHost(t, b, "h2", plugRightPort)
	awaitGuestNetwork(t, b, core.HealthOK, "h1", "h2")
}
