package config

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
)

// names are host names without dots; a heartbeat has room for 63 octets.
var names = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9_-]{0,61}[a-zA-Z0-9])?$`)

// keyOf finds the key with which each error begins.
var keyOf = regexp.MustCompile(`^[a-z_.]+`)

// Validate says all that is wrong, each with what to do, joined; nil if nothing is.
func (c Config) Validate() error {
	var errs []error
	for _, check := range []func(Config) []error{checkNode, checkManagers, checkPaths, checkNumbers, checkSwitches, checkAlarms, checkHostEvents, checkLogLevel} {
		for _, err := range check(c) {
			errs = append(errs, fmt.Errorf("%s%w", c.Place(keyOf.FindString(err.Error())), err))
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return fmt.Errorf("configuration: %w", errors.Join(errs...))
}

// CheckName refuses what cannot be the name of a node.
func CheckName(node string) error {
	if !names.MatchString(node) {
		return fmt.Errorf("node: %q is not a valid name; use at most 63 letters, digits, - and _", node)
	}
	return nil
}

func checkNode(c Config) (errs []error) {
	if err := CheckName(c.Node); err != nil {
		errs = append(errs, err)
	}
	if err := checkAddr(c.Addr); err != nil {
		errs = append(errs, fmt.Errorf("addr: %w", err))
	}
	if err := checkAddr(c.Second); c.Second != "" && err != nil {
		errs = append(errs, fmt.Errorf("second_addr: %w", err))
	}
	if c.Second != "" && c.Second == c.Addr {
		errs = append(errs, fmt.Errorf("second_addr: %s is the same as addr; the second path needs a separate network", c.Second))
	}
	if c.LibvirtURI == "" {
		errs = append(errs, errors.New("libvirt_uri: empty; the default is qemu:///system"))
	}
	if u, err := url.Parse(c.InspectorURL); c.InspectorURL != "" && (err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
		errs = append(errs, errors.New("inspector_url: must start with http:// or https:// and a host name"))
	}
	return errs
}

// checkAddr wants addresses, not names: a name server is one more thing that can be down
// during a failover.
func checkAddr(s string) error {
	a, err := netip.ParseAddr(s)
	switch {
	case s == "":
		return errors.New("empty; set the IP address at which the other nodes reach this one")
	case err != nil:
		return fmt.Errorf("%q is not an IP address (no port, no host name)", s)
	case a.IsUnspecified() || a.IsMulticast():
		return fmt.Errorf("%s is not a unicast host address", s)
	case a.String() != s:
		return fmt.Errorf("%s must be written as %s on every node", s, a)
	}
	return nil
}

func checkManagers(c Config) (errs []error) {
	switch n := len(c.Managers); {
	case n == 0:
		errs = append(errs, errors.New("managers: none, because this host is not in a cluster yet; create one with hamgr cluster init, or join one with hamgr join"))
	case (n > 5 || n%2 == 0) && !c.told:
		errs = append(errs, fmt.Errorf("managers: %d are listed; use 3 or 5 (or 1 for testing), because an even number tolerates no additional failure", n))
	}
	owner := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(c.Managers)) {
		addr := c.Managers[name]
		if !names.MatchString(name) {
			errs = append(errs, fmt.Errorf("managers: %q is not a valid name; use at most 63 letters, digits, - and _", name))
		}
		if err := checkAddr(addr); err != nil {
			errs = append(errs, fmt.Errorf("managers: %s: %w", name, err))
		}
		if other := owner[addr]; other != "" {
			errs = append(errs, fmt.Errorf("managers: %s and %s have the same address %s", other, name, addr))
		}
		if owner[addr] = name; name == c.Node && addr != c.Addr {
			errs = append(errs, fmt.Errorf("managers: %s has the address %s, but addr is %s", name, addr, c.Addr))
		}
		if addr == c.Addr && name != c.Node {
			errs = append(errs, fmt.Errorf("managers: %s has this node's address %s, but this node is %s", name, addr, c.Node))
		}
	}
	return errs
}

func checkPaths(c Config) (errs []error) {
	paths := [][2]string{
		{"data_dir", c.DataDir}, {"identity", c.Identity}, {"disk_dir", c.DiskDir}, {"socket", c.Socket}, {"memory_dir", c.MemoryDir}, {"run_dir", c.RunDir},
	}
	for _, path := range c.SharedStorage {
		paths = append(paths, [2]string{"shared_storage", path})
	}
	if c.Trace != "" {
		paths = append(paths, [2]string{"trace", c.Trace})
	}
	for _, p := range paths {
		if !filepath.IsAbs(p[1]) {
			errs = append(errs, fmt.Errorf("%s: %q is not an absolute path", p[0], p[1]))
		}
	}
	if len(c.Socket) > 107 { // sun_path, unix(7), less its final NUL
		errs = append(errs, fmt.Errorf("socket: the path has %d bytes, but a unix socket allows at most 107", len(c.Socket)))
	}
	return errs
}

// longestEpoch is more than anybody wants to lose of what a guest computes. The backup keeps all of the guest's input for as long.
const longestEpoch = 10 * time.Second

// longestMinTimeout catches 500m written for 500ms, which would turn failovers off.
const longestMinTimeout = time.Minute

func checkNumbers(c Config) (errs []error) {
	least := func(key string, got, min time.Duration) {
		if got < min {
			errs = append(errs, fmt.Errorf("%s: %v is less than %v", key, got, min))
		}
	}
	if c.SyncMiB == 0 || c.SyncMiB > 1<<20 {
		errs = append(errs, fmt.Errorf("sync_mib_per_s: %d MiB/s is out of range; the default is 400, and the value should be below the network's bandwidth", c.SyncMiB))
	}
	if c.VerifyMiB == 0 || c.VerifyMiB > 1<<20 {
		errs = append(errs, fmt.Errorf("verify_mib_per_s: %d is not between 1 and %d", c.VerifyMiB, 1<<20))
	}
	if c.DeltaCacheMiB > 1<<20 {
		errs = append(errs, fmt.Errorf("delta_cache_mib: %d is more than %d", c.DeltaCacheMiB, 1<<20))
	}
	if c.VerifyInterval != 0 {
		least("verify_interval", c.VerifyInterval, time.Second)
	}
	least("epoch", c.Epoch, time.Millisecond)
	least("quiet_epoch", c.QuietEpoch, time.Millisecond)
	if c.QuietEpoch > longestEpoch {
		errs = append(errs, fmt.Errorf("quiet_epoch: %v is more than %v", c.QuietEpoch, longestEpoch))
	}
	least("heartbeat.interval", c.Heartbeat.Interval, time.Millisecond)
	least("heartbeat.timeout (at least twice the interval)", c.Heartbeat.Timeout, 2*c.Heartbeat.Interval)
	least("heartbeat.timeout", c.Heartbeat.Timeout, lease.LeastSilence)
	// A raised timeout overrides the defaults of the longer timeouts, so that it can be set on its own.
	h, defaults := c.Heartbeat, Default().Heartbeat
	if h.SecondPathTimeout != defaults.SecondPathTimeout {
		least("heartbeat.second_path_timeout (at least the timeout)", h.SecondPathTimeout, h.Timeout)
	}
	if h.RestartGrace != defaults.RestartGrace {
		least("heartbeat.restart_grace (at least the timeout)", h.RestartGrace, h.Timeout)
	}
	least("heartbeat.min_timeout", h.MinTimeout, 0)
	if h.MinTimeout > longestMinTimeout {
		errs = append(errs, fmt.Errorf("heartbeat.min_timeout: %v is more than %v", h.MinTimeout, longestMinTimeout))
	}
	least("heartbeat.reboot_delay", h.RebootDelay, 0)
	least("election_timeout", c.ElectionTimeout, 10*time.Millisecond)
	if c.Port < 1 || c.Port > 65535 {
		errs = append(errs, fmt.Errorf("port: %d is out of range; it must be between 1 and 65535", c.Port))
	}
	return errs
}

func checkSwitches(c Config) (errs []error) {
	for _, s := range c.Switches {
		if _, err := s.Open(); err != nil {
			errs = append(errs, fmt.Errorf("switches: %w", err))
		}
	}
	return errs
}
