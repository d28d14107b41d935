// Package guestwatch looks after a guest for as long as it runs on this host, with or without a replica. Its objects
// outlive the sessions of package replication, and never delay a checkpoint.
//
// Clock, Prober, Freezer, Power, Connections, Ports and Reachability are independent of each other. Each has a Run
// method, which package primary calls in a goroutine of its own. EventLog has no goroutine; it records why the guest
// stopped.
package guestwatch

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
)

// inspectTimeout limits the wait for libvirt's description of a guest.
const inspectTimeout = 10 * time.Second

// runsHere returns a guest's protection from the latest cluster state, and whether the guest runs on this host.
func runsHere(n *node.Node, guest string) (p core.Protection, runs bool) {
	p = n.Cluster.State().Protections[guest]
	return p, runsOn(n.Name, p)
}

func runsOn(host string, p core.Protection) bool {
	running := p.Phase == core.Solo || p.Phase == core.Syncing || p.Phase == core.Protected
	return p.Primary == host && running && !p.Suspended
}
