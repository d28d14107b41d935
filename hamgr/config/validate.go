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
	"strings"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/safetext"
)

// names are host names without dots; a heartbeat has room for 63 octets.
var names = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9_-]{0,61}[a-zA-Z0-9])?$`)

// keyOf finds the key with which each error begins.
var keyOf = regexp.MustCompile(`^[a-z_.]+`)

// Validate says all that is wrong, each with what to do, joined; nil if nothing is.
func (c Config) Validate() error {
	errs := slices.Concat(checkNode(c), checkManagers(c), checkPaths(c), checkNumbers(c), checkSwitches(c),
		checkAlarms(c), checkHostEvents(c), checkLogLevel(c), checkAccept(c), checkCongestionControl(c))
	if len(errs) == 0 {
		return nil
	}
	for i, err := range errs {
		// A webhook's URL may have been put under the wrong key, and viewers can see these errors.
		errs[i] = errors.New(c.Place(keyOf.FindString(err.Error())) + safetext.RedactPaths(err.Error()))
	}
	return fmt.Errorf("configuration: %w", errors.Join(errs...))
}

// mistakes collects the errors in a configuration. Each begins with the key that it concerns.
type mistakes []error

// addIf records a mistake if wrong is true.
func (m *mistakes) addIf(wrong bool, format string, args ...any) {
	if wrong {
		*m = append(*m, fmt.Errorf(format, args...))
	}
}

// CheckName refuses what cannot be the name of a node.
func CheckName(node string) error {
	if !names.MatchString(node) {
		return fmt.Errorf("node: %.80q is not a valid name; use at most 63 letters, digits, - and _", node)
	}
	return nil
}

func checkNode(c Config) (m mistakes) {
	nameErr, addrErr, secondErr := CheckName(c.Node), checkAddr(c.Addr), checkAddr(c.Second)
	m.addIf(nameErr != nil, "%w", nameErr)
	m.addIf(addrErr != nil, "addr: %w", addrErr)
	if c.Second != "" {
		m.addIf(secondErr != nil, "second_addr: %w", secondErr)
		m.addIf(c.Second == c.Addr, "second_addr: %s is the same as addr; the second path needs a separate network", c.Second)
	}
	m.addIf(c.LibvirtURI == "", "libvirt_uri: empty; the default is qemu:///system")
	u, err := url.Parse(c.InspectorURL)
	isHTTP := err == nil && u.Host != "" && slices.Contains(httpSchemes, u.Scheme)
	m.addIf(c.InspectorURL != "" && !isHTTP, "inspector_url: must start with http:// or https:// and a host name")
	return m
}

// checkAddr wants addresses, not names: a name server is one more thing that can be down
// during a failover.
func checkAddr(s string) error {
	a, err := netip.ParseAddr(s)
	prefix, noPrefix := netip.ParsePrefix(s)
	switch {
	case s == "":
		return errors.New("empty; set the IP address at which the other nodes reach this one")
	case noPrefix == nil:
		return fmt.Errorf("%s has a prefix length; write %s", s, prefix.Addr())
	case err != nil:
		return fmt.Errorf("%.80q is not an IP address (no port, no host name)", s)
	case a.IsUnspecified() || a.IsMulticast():
		return fmt.Errorf("%s is not a unicast host address", s)
	case a.String() != s:
		return fmt.Errorf("%s must be written as %s on every node", s, a)
	}
	return nil
}

func checkManagers(c Config) (m mistakes) {
	n := len(c.Managers)
	m.addIf(n == 0, "managers: none, because this host is not in a cluster yet; "+
		"create one with hamgr cluster init, or join one with hamgr join")
	m.addIf(n > 0 && (n > 5 || n%2 == 0) && !c.told,
		"managers: %d are listed; use 3 or 5 (or 1 for testing), because an even number tolerates no additional failure", n)
	owner := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(c.Managers)) {
		addr := c.Managers[name]
		m.addIf(!names.MatchString(name), "managers: %.80q is not a valid name; use at most 63 letters, digits, - and _", name)
		err := checkAddr(addr)
		m.addIf(err != nil, "managers: %s: %w", name, err)
		m.addIf(owner[addr] != "", "managers: %s and %s have the same address %s", owner[addr], name, addr)
		owner[addr] = name
		m.addIf(name == c.Node && addr != c.Addr, "managers: %s has the address %s, but addr is %s", name, addr, c.Addr)
		m.addIf(name != c.Node && addr == c.Addr,
			"managers: %s has this node's address %s, but this node is %s", name, addr, c.Node)
	}
	return m
}

func checkAccept(c Config) (m mistakes) {
	err := core.CheckRisks(c.Accept)
	m.addIf(err != nil, "accept: %w", err)
	return m
}

func checkCongestionControl(c Config) (m mistakes) {
	known := slices.Contains([]string{transport.ControlAuto, transport.ControlHost, transport.ControlBBR}, c.CongestionControl)
	m.addIf(!known, "congestion_control: unknown value %.40q; use auto, host or bbr", c.CongestionControl)
	return m
}

func checkPaths(c Config) (m mistakes) {
	absolute := func(key string, paths ...string) {
		for _, path := range paths {
			m.addIf(!filepath.IsAbs(path), "%s: %.200q is not an absolute path", key, path)
		}
	}
	absolute("data_dir", c.DataDir)
	absolute("identity", c.Identity)
	absolute("disk_dir", c.DiskDir)
	absolute("socket", c.Socket)
	absolute("memory_dir", c.MemoryDir)
	absolute("run_dir", c.RunDir)
	absolute("shared_storage", c.SharedStorage...)
	if c.Trace != "" {
		absolute("trace", c.Trace)
	}
	// The limit is sun_path in unix(7), less its final NUL.
	m.addIf(len(c.Socket) > 107, "socket: the path has %d bytes, but a unix socket allows at most 107", len(c.Socket))
	return m
}

// longestEpoch is more than anybody wants to lose of what a guest computes. The backup keeps all of the guest's input for as long.
const longestEpoch = 10 * time.Second

// longestMinTimeout catches 500m written for 500ms, which would turn failovers off.
const longestMinTimeout = time.Minute

func checkNumbers(c Config) (m mistakes) {
	least := func(key string, got, limit time.Duration) {
		m.addIf(got < limit, "%s: %v is less than %v", key, got, limit)
	}
	most := func(key string, got, limit time.Duration) {
		m.addIf(got > limit, "%s: %v is more than %v", key, got, limit)
	}
	m.addIf(c.SyncMiB == 0 || c.SyncMiB > 1<<20, "sync_mib_per_s: %d MiB/s is out of range; the default is 400, "+
		"and the value should be below the network's bandwidth", c.SyncMiB)
	m.addIf(c.VerifyMiB == 0 || c.VerifyMiB > 1<<20, "verify_mib_per_s: %d is not between 1 and %d", c.VerifyMiB, 1<<20)
	m.addIf(c.DeltaCacheMiB > 1<<20, "delta_cache_mib: %d is more than %d", c.DeltaCacheMiB, 1<<20)
	if c.VerifyInterval != 0 {
		least("verify_interval", c.VerifyInterval, time.Second)
	}
	if c.ReturnAfter != 0 {
		least("return_after", c.ReturnAfter, time.Second)
	}
	least("epoch", c.Epoch, time.Millisecond)
	least("quiet_epoch", c.QuietEpoch, time.Millisecond)
	most("quiet_epoch", c.QuietEpoch, longestEpoch)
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
	most("heartbeat.min_timeout", h.MinTimeout, longestMinTimeout)
	least("heartbeat.reboot_delay", h.RebootDelay, 0)
	least("election_timeout", c.ElectionTimeout, 10*time.Millisecond)
	m.addIf(c.Port < 1 || c.Port > 65535, "port: %d is out of range; it must be between 1 and 65535", c.Port)
	return m
}

func checkSwitches(c Config) (m mistakes) {
	for _, s := range c.Switches {
		_, err := s.Open()
		m.addIf(err != nil, "switches: %w", err)
	}
	return m
}

func checkLogLevel(c Config) (m mistakes) {
	_, known := logLevels[strings.ToLower(c.LogLevel)]
	m.addIf(!known, "log_level: unknown level %.40q; use debug, info, warn or error", c.LogLevel)
	return m
}
