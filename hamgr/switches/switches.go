package switches

import (
	"context"
	"fmt"
	"time"
)

// Switch is a network switch that can match a packet's ports with a bit mask. It is safe for concurrent use. Each call
// returns when its context ends, or after a timeout of a few seconds.
//
// To support another switch, implement this interface and add its kind to Config.Open. Replaced rules must stop matching
// within half a second, and errors must name the switch. Rules and SentOn say which frames must stay unchanged.
// TestOpenVSwitch shows how to check a driver with real frames.
type Switch interface {
	// Check returns an error if the switch cannot hold these rules in addition to its current ones. It changes nothing.
	Check(ctx context.Context, r Rules) error
	// Replace atomically replaces the group's rules, and leaves all other rules alone. The new rules expire after
	// Lifetime unless they are renewed, so that abandoned rules cannot send traffic to a member that no longer exists.
	Replace(ctx context.Context, group string, r Rules) error
	// Rules returns the group's installed rules, in any order.
	Rules(ctx context.Context, group string) (Rules, error)
}

// Lifetime is how long rules last unless they are renewed.
const Lifetime = time.Minute

// Config describes a switch in hamgr.yaml.
type Config struct {
	// The type of switch. Only openvswitch is supported.
	Kind string `yaml:"kind"`
	// The switch's OpenFlow address, such as tcp:10.0.0.9:6653.
	Address string `yaml:"address"`
	// File with this host's private key, if the address uses TLS.
	Key string `yaml:"key,omitempty"`
	// File with this host's certificate, if the address uses TLS.
	Certificate string `yaml:"certificate,omitempty"`
	// File with the CA certificate for verifying the switch, if the address uses TLS.
	CA string `yaml:"ca,omitempty"`
}

// Open validates the configuration and returns the Switch. It does not contact the switch.
func (c Config) Open() (Switch, error) {
	if c.Kind != "openvswitch" {
		return nil, fmt.Errorf("unknown switch kind %q; use openvswitch", c.Kind)
	}
	return newOpenVSwitch(c)
}
