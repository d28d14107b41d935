// Package guestwatch looks after a guest for as long as it runs on this host, with or without a replica. Its objects
// outlive the sessions of package replication, and never delay a checkpoint.
//
// Clock, Prober, Freezer, Power, Connections, Ports and Reachability are independent of each other. Each has a Run
// method, which package primary calls in a goroutine of its own. EventLog has no goroutine; it records why the guest
// stopped.
package guestwatch

import (
	"maps"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
)

// inspectTimeout limits the wait for libvirt's description of a guest.
const inspectTimeout = 10 * time.Second

// runsHere returns a guest's protection from the latest cluster state, and whether the guest runs on this host.
func runsHere(n *node.Node, guest string) (o core.Protection, runs bool) {
	o = n.Cluster.State().Protections[guest]
	return o, runsOn(n.Name, o)
}

func runsOn(host string, o core.Protection) bool {
	running := o.Phase == core.Solo || o.Phase == core.Syncing || o.Phase == core.Protected
	return o.Primary == host && running && !o.Suspended
}

// otherHosts returns all nodes except this one and the witnesses.
func otherHosts(self *node.Node) map[string]core.Node {
	nodes := maps.Clone(self.Cluster.State().Nodes)
	maps.DeleteFunc(nodes, func(name string, n core.Node) bool { return name == self.Name || n.Witness })
	return nodes
}
