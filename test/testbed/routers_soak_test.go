//go:build soak

package testbed

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/internal/runnotes"
)

// slowerThanVRRP delays each failover until the other router has taken over.
const slowerThanVRRP = "heartbeat: {timeout: 6s, second_path_timeout: 8s, restart_grace: 20s}\nelection_timeout: 1s\n"

const (
	// allowedSilence is how much longer a shared address may be silent with protection than without.
	allowedSilence = 5 * time.Second
	// leastTakeover is the shortest silence of unprotected routers after a power failure. The other router waits for
	// three advertisements, and the first of them may be due immediately.
	leastTakeover = 2 * time.Second
	// aftermath is how long the addresses are watched after each step.
	aftermath = 15 * time.Second
)

// The first two addresses have virtual MAC addresses. Their routers advertise from their cards, so an advertisement
// does not correct a switch that was misled.
var sharedAddresses = []string{"10.78.0.211", "fd78::211", "10.78.0.212", "fd78::212"}

// startKeepalived returns a script that starts a router which does not preempt, and announces a takeover only briefly.
func startKeepalived(priority int) string {
	var instances strings.Builder
	for i, address := range sharedAddresses {
		options := ""
		if i < 2 {
			options = "use_vmac\nvmac_xmit_base"
		}
		if strings.Contains(address, ":") {
			address = fmt.Sprintf("fe80::%d/64\n%s/64", 211+i, address) // The first address must be link-local.
		}
		fmt.Fprintf(&instances, `vrrp_instance group%d {
interface eth0
virtual_router_id %[1]d
priority %d
nopreempt
garp_master_delay 1
%s
virtual_ipaddress {
%s
}
}
`, 51+i, priority, options, address)
	}
	return `echo 0 > /proc/sys/net/ipv6/conf/eth0/accept_dad
echo 0 > /proc/sys/net/ipv6/conf/eth0/disable_ipv6
cat > /tmp/keepalived.conf <<END
` + instances.String() + `END
keepalived --vrrp --dont-fork --log-console -f /tmp/keepalived.conf &`
}

// TestRouterPairKeepsItsAddresses protects the master of two routers. The other one has the higher priority, so the
// protected router gives the addresses up without a word when it continues after a failover.
func TestRouterPairKeepsItsAddresses(t *testing.T) {
	for _, mode := range []string{"buffer", "restart"} {
		t.Run(mode, func(t *testing.T) {
			r := startRouters(t, mode)
			move := func() {
				before := protectedNow(t, r.Bed)
				order(t, r.Bed, before.Primary, "move", "g1", "h2", "--yes")
				protectedAfter(t, r.Bed, before.Generation)
			}
			r.check(t, "a move of the master", 0, move)
			if mode == "buffer" {
				r.check(t, "a move that returns the master", 0, func() { r.failToMove(t) })
			}
			r.makeMaster(t)

			r.check(t, "a power failure", leastTakeover, func() {
				powerOff(t, r.Bed, "h2")
				awaitGuest(t, r.Bed, "the failover", func(p apiv1.ProtectionStatus) bool { return p.Primary != "h2" })
				must(t, r.WaitPing(t.Context(), guestAddr))
			})
			r.wantMaster(t, otherRouterMAC)

			r.check(t, "the return of the host and its router", 0, func() {
				must(t, r.Host("h2").Start())
				must(t, r.Host("h2").Ready(t.Context()))
				must(t, r.WaitCluster(t.Context()))
				move()
			})
			r.wantMaster(t, otherRouterMAC)
		})
	}
}

const otherRouterMAC, otherRouterAddr = "52:54:00:78:00:02", "10.78.0.202"

// routers is a lab with the protected router g1 on h1, another on h3, and a client that pings their shared addresses.
type routers struct{ *Bed }

func startRouters(t *testing.T, mode string) routers {
	t.Helper()
	runnotes.Addf("load: two keepalived routers with %d shared addresses", len(sharedAddresses))
	b := startAppliance(t, slowerThanVRRP, startKeepalived(100))
	for _, address := range sharedAddresses {
		until(t, b, func() error {
			_, err := b.Host("client").Exec(t.Context(), "ping", "-c1", "-W1", address)
			return err
		})
	}
	other := G1(192)
	other.Name, other.MAC, other.IP = "g2", otherRouterMAC, otherRouterAddr+"/24"
	addAppliance(t, b, "h3", other, startKeepalived(150))
	tell(t, b, "h1", "protect", "g1", "--mode", mode)
	for _, address := range sharedAddresses {
		onHost(t, b, "client", "setsid ping -D -i0.2 -w1200 "+address+" > /tmp/ping-"+address+" 2>&1 < /dev/null &")
	}
	return routers{b}
}

func (r routers) failToMove(t *testing.T) {
	t.Helper()
	before := protectedNow(t, r.Bed)
	cannotRestore(t, r.Bed, before)
	if said, err := r.Hamgr(t.Context(), before.Primary, "failover", "g1", "--yes"); err == nil {
		t.Fatalf("got %q, want a failed move", said)
	}
	protectedAfter(t, r.Bed, before.Generation)
}

// makeMaster gives the addresses back to g1, which may lose them in a move on a busy machine.
func (r routers) makeMaster(t *testing.T) {
	t.Helper()
	if strings.Contains(saidOn(t, r.Bed, "client", "ip neighbour | grep '212 '"), otherRouterMAC) {
		onHost(t, r.Bed, "h3", "virsh reset g2")
		must(t, r.WaitPing(t.Context(), otherRouterAddr))
		time.Sleep(aftermath)
	}
	r.wantMaster(t, G1(0).MAC)
}

// wantMaster checks at which router's card the client finds the addresses that have no virtual MAC address.
func (r routers) wantMaster(t *testing.T, card string) {
	t.Helper()
	for _, address := range sharedAddresses[2:] {
		if entry := saidOn(t, r.Bed, "client", "ip neighbour show "+address); !strings.Contains(entry, card) {
			t.Fatalf("the client has the neighbour %q, want %s at %s", entry, address, card)
		}
	}
}

// check compares the silence of each address during a step with that of unprotected routers.
func (r routers) check(t *testing.T, what string, unprotected time.Duration, step func()) {
	t.Helper()
	began := time.Now()
	step()
	time.Sleep(aftermath)
	ended := time.Now()
	for _, address := range sharedAddresses {
		silent := silence(t, saidOn(t, r.Bed, "client", "grep 'bytes from' /tmp/ping-"+address), began, ended)
		t.Logf("%s: %s was silent for %v", what, address, silent.Round(100*time.Millisecond))
		if silent > unprotected+allowedSilence {
			t.Errorf("%s: %s was silent for %v, want at most %v", what, address, silent, unprotected+allowedSilence)
		}
	}
}

// silence returns the sum of the gaps of more than a second between the replies that ping has printed.
func silence(t *testing.T, replies string, from, to time.Time) (sum time.Duration) {
	t.Helper()
	gapUntil := func(at time.Time) {
		if gap := at.Sub(from); gap > time.Second {
			sum += gap
		}
		from = at
	}
	for line := range strings.Lines(replies) {
		stamp, _, _ := strings.Cut(strings.TrimPrefix(line, "["), "]")
		seconds, err := strconv.ParseFloat(stamp, 64)
		must(t, err)
		if at := time.UnixMilli(int64(seconds * 1000)); at.After(from) && at.Before(to) {
			gapUntil(at)
		}
	}
	gapUntil(to)
	return sum
}
