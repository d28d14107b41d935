package config

import "strings"

// lowerEnumerations converts the settings that have a fixed set of values to lower case, so that any case is accepted.
func (c *Config) lowerEnumerations() {
	c.LogLevel = strings.ToLower(c.LogLevel)
	for i, r := range c.Alarms {
		c.Alarms[i].Type = strings.ToLower(r.Type)
	}
	for i, s := range c.Switches {
		c.Switches[i].Kind = strings.ToLower(s.Kind)
	}
	for event, policy := range c.HostEvents {
		c.HostEvents[event] = Policy(strings.ToLower(string(policy)))
	}
}
