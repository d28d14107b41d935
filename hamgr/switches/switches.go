package switches

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Switch is one that can mask bits of a packet's ports. Any goroutine may use it. Each call ends with its context, or after some seconds.
type Switch interface {
	// Check says why the switch could not hold these rules beside what it has. It changes nothing.
	Check(ctx context.Context, r Rules) error
	// Replace has these rules instead of all that the group had, at one moment. They end after Lifetime: hamgr renews them, and what nobody
	// renews must not lead to a member that is gone. No other rule of the switch changes.
	Replace(ctx context.Context, group string, r Rules) error
	// Rules are those that the switch has of a group, in any order.
	Rules(ctx context.Context, group string) (Rules, error)
}

// Lifetime is how long rules last that are not renewed.
const Lifetime = time.Minute

// Config is a switch, as hamgr.yaml describes it.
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

// kinds are all that there are. Each checks what it is given, and connects to nothing.
var kinds = map[string]func(Config) (Switch, error){"openvswitch": newOpenVSwitch}

// Open makes a Switch, or says what is wrong with its description. The switch is not asked.
func (c Config) Open() (Switch, error) {
	newSwitch, ok := kinds[c.Kind]
	if !ok {
		return nil, fmt.Errorf("unknown switch kind %q; use %s", c.Kind, strings.Join(slices.Sorted(maps.Keys(kinds)), ", "))
	}
	return newSwitch(c)
}

// All are the switches between clients and members. Each gets the same rules.
type All []Switch

// Check says which of them could not hold the rules.
func (a All) Check(ctx context.Context, r Rules) error {
	return a.each(func(s Switch) error { return s.Check(ctx, r) })
}

// Replace tries all, also after an error.
func (a All) Replace(ctx context.Context, group string, r Rules) error {
	return a.each(func(s Switch) error { return s.Replace(ctx, group, r) })
}

// Rules are those that any of them has.
func (a All) Rules(ctx context.Context, group string) (all Rules, err error) {
	err = a.each(func(s Switch) error {
		r, err := s.Rules(ctx, group)
		all.Rules, all.Own = append(all.Rules, r.Rules...), append(all.Own, r.Own...)
		return err
	})
	return all, err
}

func (a All) each(do func(Switch) error) error {
	var errs []error
	for _, s := range a {
		errs = append(errs, do(s))
	}
	return errors.Join(errs...)
}
