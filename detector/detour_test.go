package detector

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/test/check"
)

// fakeDetour answers all datagrams, and reroutes the peer that it names.
type fakeDetour string

func (fakeDetour) Answer(b []byte, _ netip.AddrPort) []byte { return b }
func (f fakeDetour) Duplicate(peer string, _ []byte) bool   { return peer == string(f) }

func TestDetourSharesTheSockets(t *testing.T) {
	dead, err := net.ListenPacket("udp", "127.0.0.1:0") // Like a dead network, it neither answers nor refuses.
	check.Must(t, err)
	defer dead.Close()
	killed := start(t, "killed", "127.0.0.1:0")
	peer := Peer{Addr: dead.LocalAddr().String(), Second: killed.addr}
	d, err := New(Config{
		Self: "a", Listen: "127.0.0.1:0", Second: "127.0.0.1:0", Detour: fakeDetour("rerouted"),
		Peers: map[string]Peer{"rerouted": peer, "direct": peer},
	})
	check.Must(t, err)
	killed.stop()
	go d.Run(t.Context())
	check.Until(t, "only the rerouted peer counts as restarting", func() bool {
		s := d.Status()
		return s["rerouted"].State == ProcessDown && s["direct"].State == Silent
	})

	prober := &link{addr: d.listen.LocalAddr().String()}
	defer prober.close()
	prober.send([]byte("probe"), nil)
	check.Until(t, "the probe is answered", func() bool { return pending(t, prober) })
}

// TestLeaseOverTwoNetworks delivers three heartbeats in every order, with losses and duplicates, and repeats all
// earlier echoes after each. The lease must always end before the leader's wait for a takeover does.
func TestLeaseOverTwoNetworks(t *testing.T) {
	const beats, deliveries, orders = 3, 5, 3 * 3 * 3 * 3 * 3
	length := lease.Length(DefaultTimeout)
	sent := func(n uint64) time.Time { return time.Unix(1000, 0).Add(time.Duration(n) * DefaultInterval) }
	leader := Voter{Voter: lease.Voter{Term: 1, Leads: true}}
	for order := range uint64(orders) {
		host, table := lease.NewHolder("host", 1), judge.New("leader", DefaultTimeout, grace)
		table.SetPeers([]string{"host"}, sent(0))
		for n := range uint64(beats) {
			host.Sending(n+1, sent(n+1))
		}
		var echoes []lease.Echo
		now, newest, rest := sent(beats), uint64(0), order
		for range deliveries {
			n := rest%beats + 1
			now, newest, rest = now.Add(DefaultTimeout/2), max(newest, n), rest/beats
			table.Heard(judge.Heartbeat{Sender: "host", Incarnation: 1, Sequence: n}, now)
			echoes = append([]lease.Echo{leader.Complete("host", table.Echo("host"))}, echoes...)
			for _, e := range echoes {
				host.Heard("leader", e)
			}
			ends := host.Until([]string{"leader"}, lease.Voter{}, 0, length, now)
			takeover := now.Add(DefaultTimeout - table.SinceHeartbeat("host", now))
			if want := sent(newest).Add(length); !ends.Equal(want) || !ends.Before(takeover) {
				t.Fatalf("order %d: got a lease until %v, want %v, before a takeover at %v", order, ends, want, takeover)
			}
		}
	}
}
