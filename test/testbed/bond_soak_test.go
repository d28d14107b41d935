//go:build soak

package testbed

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// withBond moves a host's cluster address to a bond with two links to a switch, and then runs hamgr. It replaces the
// lab's generous heartbeat settings with those in /run/heartbeat.yaml.
const withBond = `set -e
if ! test -e /sys/class/net/bond0; then
  modprobe bonding max_bonds=0
  ip link add bond0 type bond mode active-backup miimon 100
  ip link add switch up type bridge
  for link in link0 link1; do
    ip link add $link type veth peer name $link-port
    ip link set $link-port master switch up
    ip link set $link master bond0
  done
  addr=$(ip -4 -o addr show eth0 | awk '{print $4}')
  ip addr flush dev eth0
  ip link set eth0 master switch
  sysctl -q net.ipv4.conf.all.arp_ignore=1
  ip addr add $addr dev bond0
  ip link set bond0 up
  touch /run/heartbeat.yaml
fi
grep -v ^heartbeat: /etc/hamgr/hamgr.yaml | cat - /run/heartbeat.yaml > /run/hamgr.yaml
exec "$@" --config /run/hamgr.yaml`

// loseActiveLink turns the switch port of the active link off for a second, and checks that the bond has switched.
const loseActiveLink = `set -e
active=/sys/class/net/bond0/bonding/active_slave
link=$(cat $active)
ip link set $link-port down
sleep 1
grep -v $link $active | grep link
ip link set $link-port up
sleep 1`

// TestBondLosesLink follows the advice of hamgr check on one node at a time. Link failures then cause no failover, but
// a power failure still does.
func TestBondLosesLink(t *testing.T) {
	const onlyBond = "second_path_fallback: false\n"
	b := own(t, Options{Hosts: 3, Kind: lab.UML, Config: onlyBond, Serve: func(args []string) []string {
		return append([]string{"/bin/sh", "-c", withBond, "bond"}, args...)
	}}, 3)
	recommendation := regexp.MustCompile(`heartbeat: \{min_timeout: (\S+)\}`)
	var advice []string
	for _, host := range b.Nodes() {
		text, _ := b.Hamgr(t.Context(), host, "check")
		if advice = recommendation.FindStringSubmatch(text); advice == nil {
			t.Fatalf("got this from hamgr check on %s, want it to recommend a minimum:\n%s", host, text)
		}
		t.Log("\n" + text)
		onHost(t, b, host, "echo '"+advice[0]+"' > /run/heartbeat.yaml")
		kill(t, b, host, agent)
		until(t, b, func() error {
			text, err := b.Hamgr(t.Context(), host, "check")
			if err == nil && (recommendation.MatchString(text) || !strings.Contains(text, "supports COLO")) {
				err = fmt.Errorf("hamgr check on %s still warns:\n%s", host, text)
			}
			return err
		})
	}
	must(t, b.StartGuest(t.Context(), "h1", 128))
	c := protect(t, b)
	survivesTenTimes(t, b, c, loseActiveLink)

	p := protectedNow(t, b)
	if p.Stats.Backend != "plug" {
		t.Errorf("got the output buffer %q, want the kernel's plug", p.Stats.Backend)
	}
	powerOff(t, b, "h1")
	runsOn(t, b, p.Backup)
	waitAnswers(t, c, 20)
	verdict(t, c)
	minimum, err := time.ParseDuration(advice[1])
	must(t, err)
	events, err := b.Events(t.Context(), p.Backup)
	must(t, err)
	moments := apiv1.Failovers(events, "g1")[0].Moments // the last heartbeat, then the decision
	silence := moments[1].Time.Sub(moments[0].Time)
	t.Logf("with the output buffer %s, the failover was decided after %v of silence", p.Stats.Backend, silence)
	if moments[0].What != apiv1.LastHeartbeat || silence < minimum {
		t.Errorf("got %v, want at least %v of silence before the decision", moments, minimum)
	}
}

// survivesTenTimes runs a script ten times on g1's primary, h1. The guest must keep responding without a failover.
func survivesTenTimes(t *testing.T, b *Bed, c *Client, script string) {
	t.Helper()
	before, skipped := protectedNow(t, b), len(c.Samples())
	for round := range 10 {
		protectedNow(t, b) // Without a replica, no failover would be possible.
		onHost(t, b, "h1", script)
		waitAnswers(t, c, 20)
		events, err := b.Events(t.Context(), "h3")
		must(t, err)
		if i := slices.IndexFunc(events, func(e core.Event) bool { return e.Kind == core.FailOver }); i >= 0 {
			t.Fatalf("round %d: got a failover because of %q, want none", round+1, events[i].Cause)
		}
	}
	var slowest time.Duration
	for _, s := range c.Samples()[skipped:] {
		slowest = max(slowest, s.Latency)
	}
	t.Logf("no failover; generation %d before and %d after; the slowest response took %v",
		before.Generation, protectedNow(t, b).Generation, slowest)
}
