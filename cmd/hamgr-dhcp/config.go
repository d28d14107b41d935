package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/internal/yamlfile"
)

const defaultConfig = "/etc/hamgr/dhcp.yaml"

// Config is the configuration file, which must be the same on both hosts. A yamlfile.Line is a Value together with its
// line number, for error messages.
type Config struct {
	Name    string                      `yaml:"name"`    // the name that is passed to hamgr protect
	Address yamlfile.Line[netip.Prefix] `yaml:"address"` // the service address, which follows the active host
	Device  string                      `yaml:"device"`  // the interface that faces the clients and relays
	Port    uint16                      `yaml:"port"`    // the TCP port for replication between the hosts
	Hamgr   string                      `yaml:"hamgr"`   // the socket of the local hamgr daemon
	Socket  string                      `yaml:"socket"`  // the socket that hamgr-dhcp leases connects to
	Probe   time.Duration               `yaml:"probe"`   // how long to wait for a ping reply before offering an address
	Terms   `yaml:",inline"`
	Subnets []*Subnet `yaml:"subnets"`
}

// Terms are the options that clients receive with their address. A subnet's terms override the global ones.
type Terms struct {
	Lease  yamlfile.Line[time.Duration] `yaml:"lease"`
	DNS    []yamlfile.Line[netip.Addr]  `yaml:"dns"`
	Domain string                       `yaml:"domain"`
}

func loadConfig(path string) (*Config, error) {
	c := &Config{
		Name:   "dhcp",
		Port:   vnf.DefaultPort,
		Hamgr:  vnf.DefaultSocket,
		Socket: "/run/hamgr-dhcp/leases.sock",
		Probe:  500 * time.Millisecond,
	}
	c.Lease.Value = 12 * time.Hour
	return c, yamlfile.Load(path, c, c.prepare)
}

// prepare validates the configuration, and fills in each subnet's defaults, reservations and pool.
func (c *Config) prepare() error {
	switch {
	case c.Name == "":
		return errors.New("name: empty; set the name that you will pass to hamgr protect")
	case !c.Address.Value.Addr().Is4():
		return errors.New("address: missing; set the server's IPv4 address with its prefix length, " +
			"such as 10.0.0.53/24")
	case c.Device == "":
		return errors.New("device: missing; set the network interface that faces the clients, such as br0")
	case !filepath.IsAbs(c.Socket):
		return fmt.Errorf("socket: %q is not an absolute path", c.Socket)
	case c.Probe < 0 || c.Probe > 5*time.Second:
		return fmt.Errorf("probe: %v must be between 0s and 5s, because clients do not wait longer", c.Probe)
	case len(c.Subnets) == 0:
		return errors.New("subnets: missing; each subnet needs a net and the address ranges to lease")
	}
	for i, n := range c.Subnets {
		if n == nil || !n.Net.Value.Addr().Is4() {
			return fmt.Errorf("subnets: number %d has no net, such as 10.0.0.0/24", i+1)
		}
		for _, other := range c.Subnets[:i] {
			if n.Net.Value.Overlaps(other.Net.Value) {
				return n.Net.Errorf("%s overlaps with %s", n.Net.Value, other.Net.Value)
			}
		}
		if n.Lease.Value == 0 {
			n.Lease = c.Lease
		}
		if n.DNS == nil {
			n.DNS = c.DNS
		}
		n.Domain = cmp.Or(n.Domain, c.Domain)
		if err := n.prepare(c.Address.Value.Addr()); err != nil {
			return err
		}
	}
	return nil
}

// subnetOf returns the subnet that contains a, or nil.
func (c *Config) subnetOf(a netip.Addr) *Subnet {
	for _, n := range c.Subnets {
		if n.Net.Value.Contains(a) {
			return n
		}
	}
	return nil
}
