package detector

import "testing"

// A node sets its peers again after every Raft command. Each piece of news makes the leader survey all pairs of nodes
// five seconds later (netcheck.Network.Watch), instead of once a minute.
func TestUnchangedPeersAreNoNews(t *testing.T) {
	other := unstarted(t, Config{Self: "h2", Listen: "127.0.0.1:0"})
	peers := map[string]Peer{"h2": {Addr: other.listen.LocalAddr().String()}}
	d := unstarted(t, Config{Self: "h1", Listen: "127.0.0.1:0", Peers: peers})

	changed := d.Changed()
	d.SetPeers(peers)
	select {
	case <-changed:
		t.Error("got news, although neither the peers nor their heartbeats have changed")
	default:
	}
}

func TestChangedPeersAreNews(t *testing.T) {
	const addr, other = "127.0.0.1:1", "127.0.0.1:2" // Nothing is sent, because the detector does not run.
	for name, peers := range map[string]map[string]Peer{
		"added":          {"h2": {Addr: addr}, "h3": {Addr: other}},
		"removed":        {},
		"new address":    {"h2": {Addr: other}},
		"second address": {"h2": {Addr: addr, Second: other}},
	} {
		d := unstarted(t, Config{
			Self: "h1", Listen: "127.0.0.1:0", Second: "127.0.0.1:0", Peers: map[string]Peer{"h2": {Addr: addr}},
		})
		changed := d.Changed()
		d.SetPeers(peers)
		select {
		case <-changed:
		default:
			t.Errorf("%s: got no news", name)
		}
	}
}
