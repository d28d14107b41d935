package main

import (
	"slices"

	"github.com/hamgr/hamgr/test/lab"
)

func (o options) nodeCount() int {
	if o.pair {
		return len(o.hosts()) + 1 // the witness
	}
	return hostCount
}

// hosts lists the nodes that can run guests.
func (o options) hosts() []string {
	if o.pair {
		return []string{"h1", "h2"}
	}
	return []string{"h1", "h2", "h3", "h4"}
}

// hostsExcept lists the running hosts, apart from the given ones.
func (c *cluster) hostsExcept(hosts ...string) []string {
	return slices.DeleteFunc(c.hosts(), func(h string) bool {
		return slices.Contains(hosts, h) || c.bed.Host(h).State() != lab.StateRunning
	})
}

func (c *cluster) anyHost() string { return c.hostsExcept()[0] }

// hostOf returns a host with one of the roles.
func (c *cluster) hostOf(g *guest, role string) string {
	switch role {
	case "primary":
		return g.host
	case "backup":
		return g.backup
	}
	others := c.hostsExcept(g.host, g.backup)
	if len(others) == 0 {
		return g.backup
	}
	return others[g.records%len(others)]
}
