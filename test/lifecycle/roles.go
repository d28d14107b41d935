package main

import (
	"slices"

	"github.com/hamgr/hamgr/test/lab"
)

func (o options) nodeCount() int { return map[bool]int{false: hostCount, true: 3}[o.pair] }

// hosts lists the nodes that can run guests.
func (o options) hosts() []string {
	return []string{"h1", "h2", "h3", "h4"}[:map[bool]int{false: hostCount, true: 2}[o.pair]]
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
