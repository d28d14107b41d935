package host

import (
	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent/node"
)

// announceReleases makes the heartbeats list the guests that run here outside the cluster's control, starting with the
// first heartbeat.
func (h *host) announceReleases(d *detector.Config) {
	h.releases = node.NewReleases(h.cfg.DataDir)
	_ = h.releases.Load() // agent.WatchTimelines retries, and logs the error
	d.Released, d.LastSeconds = h.releases.UUIDs, map[string]string{}
	for name, addr := range node.SecondAddrs(h.cfg.DataDir) {
		d.LastSeconds[name] = h.cfg.HeartbeatAddr(addr)
	}
}
