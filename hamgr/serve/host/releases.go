package host

import (
	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent/node"
)

// announceReleases makes the heartbeats, starting with the first one, list this host's released guests. These run here
// outside the cluster's control, for example after hamgr release, so other hosts must not start their replicas.
func (h *host) announceReleases(d *detector.Config) {
	h.releases = node.NewReleases(h.cfg.DataDir)
	_ = h.releases.Load() // agent.WatchTimelines retries, and logs the error
	// LastSeconds holds each node's last known address on the second network. The list is sent there too, in case the
	// cluster's own network is down.
	d.Released, d.LastSeconds = h.releases.UUIDs, map[string]string{}
	for name, addr := range node.SecondAddrs(h.cfg.DataDir) {
		d.LastSeconds[name] = h.cfg.HeartbeatAddr(addr)
	}
}
