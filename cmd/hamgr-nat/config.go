package main

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/internal/yamlfile"
)

const defaultConfig = "/etc/hamgr/nat.yaml"

// Config is the configuration file, which must be the same on both hosts. A yamlfile.Line is a Value together with its
// line number, for error messages.
type Config struct {
	Name    string                        `yaml:"name"`    // the name that is passed to hamgr protect
	Address yamlfile.Line[netip.Prefix]   `yaml:"address"` // the gateway address, which follows the active host
	Device  string                        `yaml:"device"`  // the interface that receives the gateway address
	Outside yamlfile.Line[netip.Addr]     `yaml:"outside"` // the source address of translated packets
	Inside  []yamlfile.Line[netip.Prefix] `yaml:"inside"`  // the networks whose packets are translated
	Mode    vnf.Mode                      `yaml:"mode"`    // how the state is replicated
	Port    uint16                        `yaml:"port"`    // the TCP port for replication between the hosts
	Hamgr   string                        `yaml:"hamgr"`   // the socket of the local hamgr daemon
	TUN     string                        `yaml:"tun"`     // the name of the TUN interface to create
}

func loadConfig(path string) (*Config, error) {
	c := &Config{Name: "nat", Mode: vnf.Buffer, Port: vnf.DefaultPort + 1, Hamgr: vnf.DefaultSocket, TUN: "nat0"}
	return c, yamlfile.Load(path, c, c.check)
}

func (c *Config) check() error {
	outside := c.Outside.Value
	switch {
	case c.Name == "":
		return errors.New("name: empty; set the name that you will pass to hamgr protect")
	case !c.Address.Value.Addr().Is4():
		return errors.New("address: missing; set the IPv4 gateway address with its prefix length, " +
			"such as 192.0.2.10/24")
	case c.Device == "":
		return errors.New("device: missing; set the network interface for the address, such as br0")
	case !outside.Is4():
		return errors.New("outside: missing; set the IPv4 source address of translated packets")
	case outside == c.Address.Value.Addr():
		return c.Outside.Errorf("%s is the same as address; the NAT needs a separate outside address", outside)
	case c.Mode != vnf.Buffer && c.Mode != vnf.Replay:
		return fmt.Errorf("mode: unknown mode %q; use %s or %s", c.Mode, vnf.Buffer, vnf.Replay)
	case len(c.Inside) == 0:
		return errors.New("inside: missing; list the networks whose packets are translated, such as [10.0.0.0/8]")
	case c.TUN == "" || len(c.TUN) > 15:
		return fmt.Errorf("tun: %q is not a valid interface name; use 1 to 15 characters", c.TUN)
	}
	for _, n := range c.Inside {
		if !n.Value.Addr().Is4() || n.Value != n.Value.Masked() {
			return n.Errorf("%s is not an IPv4 network", n.Value)
		}
	}
	i := slices.IndexFunc(c.Inside, func(n yamlfile.Line[netip.Prefix]) bool { return n.Value.Contains(outside) })
	if i >= 0 {
		return c.Outside.Errorf("%s is within %s, which is an inside network", outside, c.Inside[i].Value)
	}
	return nil
}
