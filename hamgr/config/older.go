package config

import (
	"cmp"
	"time"
)

// older holds the deprecated keys from before the first release. They are still read, but never written.
type older struct {
	Ports struct {
		API        int `yaml:"api"`
		Raft       int `yaml:"raft"`
		Heartbeat  int `yaml:"heartbeat"`
		Checkpoint int `yaml:"checkpoint"`
	} `yaml:"ports,omitempty"`
	Raft struct {
		Heartbeat   time.Duration `yaml:"heartbeat"`
		Election    time.Duration `yaml:"election"`
		LeaderLease time.Duration `yaml:"leader_lease"`
		Commit      time.Duration `yaml:"commit"`
	} `yaml:"raft,omitempty"`
}

// olderHeartbeat holds the deprecated keys of the heartbeat section.
type olderHeartbeat struct {
	Detour time.Duration `yaml:"detour,omitempty"`
	Grace  time.Duration `yaml:"grace,omitempty"`
}

// adopt applies the deprecated keys of a file, and lists their replacements in Outdated.
func (c *Config) adopt(file Config) {
	p, r, h := file.Ports, file.Raft, file.Heartbeat
	c.Port = cmp.Or(p.API, c.Port)
	c.ElectionTimeout = cmp.Or(r.Heartbeat, c.ElectionTimeout)
	c.Heartbeat.SecondPathTimeout = cmp.Or(h.Detour, c.Heartbeat.SecondPathTimeout)
	c.Heartbeat.RestartGrace = cmp.Or(h.Grace, c.Heartbeat.RestartGrace)
	c.Outdated = nil
	const singlePort = "no longer used; the key port sets the only port, for TCP and UDP"
	const derived = "no longer used; it is derived from election_timeout"

	for _, key := range []struct {
		given        bool
		name, advice string
	}{
		{p.API != 0, "ports.api", "deprecated; use port, which sets TCP and UDP"},
		{p.Raft != 0, "ports.raft", singlePort},
		{p.Heartbeat != 0, "ports.heartbeat", singlePort},
		{p.Checkpoint != 0, "ports.checkpoint", singlePort},
		{r.Heartbeat != 0, "raft.heartbeat", "deprecated; use election_timeout"},
		{r.Election != 0, "raft.election", derived},
		{r.LeaderLease != 0, "raft.leader_lease", derived},
		{r.Commit != 0, "raft.commit", derived},
		{h.Detour != 0, "heartbeat.detour", "deprecated; use heartbeat.second_path_timeout"},
		{h.Grace != 0, "heartbeat.grace", "deprecated; use heartbeat.restart_grace"},
	} {
		if key.given {
			c.Outdated = append(c.Outdated, key.name+" is "+key.advice)
		}
	}
}
