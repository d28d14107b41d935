package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/switches"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/yamlfile"
)

// DefaultPath is where hamgr serve looks for its configuration.
const DefaultPath = "/etc/hamgr/hamgr.yaml"

// InFile ends the advice to change a setting.
const InFile = " in " + DefaultPath + ", and run systemctl restart hamgr"

// Config is the configuration of one node. The comments on its fields are the text of
// docs/reference/configuration.md and hamgr.yaml(5).
type Config struct {
	// This node's name. It is set when the node joins a cluster, and defaults to the short host name.
	Node string `yaml:"node"`
	// This node's IP address on the management network, without a port. It is set when the node joins a cluster.
	Addr string `yaml:"addr"`
	// This node's IP address on a second network with separate switches, such as the guest network. It carries
	// heartbeats, and replaces the management network while that is down. Use one subnet for all nodes.
	Second string `yaml:"second_addr"`
	// Send all cluster traffic over the second network while the management network fails between two nodes. If it is
	// false, the second network carries only heartbeats, and hamgr adds no routing rules.
	SecondPathFallback bool `yaml:"second_path_fallback"`
	// Names and addresses of the 1, 3 or 5 initial managers. It is set when the node joins a cluster. Use the same
	// value on every node.
	Managers map[string]string `yaml:"managers"`
	// The cluster's name, which separates clusters that share a network. It is set when the node joins a cluster.
	Cluster string `yaml:"cluster"`

	// Directory for the Raft log. Its disk must not lose writes that it has acknowledged.
	DataDir string `yaml:"data_dir"`
	// Directory for this node's certificate and private keys.
	Identity string `yaml:"identity"`
	// Unix socket on which the local command line reaches the daemon.
	Socket string `yaml:"socket"`
	// URI of this host's libvirt daemon.
	LibvirtURI string `yaml:"libvirt_uri"`
	// Directory for replicas' video memory and other regions outside main RAM. It must be on a tmpfs.
	MemoryDir string `yaml:"memory_dir"`
	// Directory for runtime state that must not survive a reboot. It must be on a tmpfs.
	RunDir string `yaml:"run_dir"`
	// Directory for the disks of replicas, and of guests that have failed over to this host.
	DiskDir string `yaml:"disk_dir"`

	// Directories and devices that all hosts reach under the same path, such as a SAN volume. Only disks there can
	// be protected with --overlay. NFS, SMB, CephFS, OCFS2 and GFS2 are detected automatically.
	SharedStorage []string `yaml:"shared_storage"`

	// Risks that need no consent for any guest on this host: clock, local-network, block-device, unencrypted, disk-locks
	// or hooks. With unencrypted, this host also takes replicas of encrypted disks, which suits storage that has
	// another kind of encryption than dm-crypt or that of ZFS.
	Accept []string `yaml:"accept"`

	// Switches between clients and scale groups. hamgr programs them to send each flow directly to the member that
	// serves it. Use the same value on every node.
	Switches []switches.Config `yaml:"switches"`

	// File to which hamgr writes the timing of every checkpoint, for debugging.
	Trace string `yaml:"trace"`
	// Short form for one alarm receiver of type doctor. Use the same value on every node.
	InspectorURL string `yaml:"inspector_url"`

	// Receivers that are notified of alarms. Use the same value on every node.
	Alarms []Receiver `yaml:"alarms"`

	// What to do when an external monitor reports a failing host, by event type. The key "*" matches all other types.
	// The policies are ignore, warn (raise an alarm; the default), move (also drain the host) and dead (also fail over
	// without waiting for the host). Use the same value on every node.
	HostEvents HostEvents `yaml:"host_events"`

	// Default checkpoint interval in checkpoint mode. In buffer mode, hamgr aims to hold outgoing packets for no more
	// than four times this value. A change does not affect guests that are already protected.
	Epoch time.Duration `yaml:"epoch"`
	// Bandwidth limit for the initial syncs of memory and disks, in MiB/s. All syncs from this host share it. The
	// default suits 10 Gbit/s; use 80 for 1 Gbit/s.
	SyncMiB uint64 `yaml:"sync_mib_per_s"`
	// TCP congestion control for the memory and disks that this host sends: auto, host or bbr. With auto, BBR replaces
	// CUBIC if the shortest round trip to the other host is at least 4 ms. With host, the host's own is always kept. With
	// bbr, nearer hosts get BBR too, which is faster on a lossy link, but can starve other traffic.
	CongestionControl string `yaml:"congestion_control"`
	// Settings for failure detection. You can change min_timeout and reboot_delay on one node at a time. The others
	// must be the same on all nodes at all times, so stop hamgr everywhere to change them.
	Heartbeat Heartbeat `yaml:"heartbeat"`
	// TCP port for connections between nodes, and UDP port for heartbeats. It must be the same on all nodes at all
	// times, so set it before you create the cluster.
	Port int `yaml:"port"`

	// Longest interval between checkpoints while a guest sends no packets. After a failover, the guest repeats the
	// work since its last checkpoint.
	QuietEpoch time.Duration `yaml:"quiet_epoch"`

	// The time between automatic verifications of each replica's disks. 0s turns them off. If another program has set
	// the time of a replica's image back, the backup host's setting decides whether that replica is verified.
	VerifyInterval time.Duration `yaml:"verify_interval"`
	// The rate at which a verification reads a guest's disks and its replica, in MiB per second.
	VerifyMiB uint64 `yaml:"verify_mib_per_s"`

	// Maximum size of each guest's cache of recently sent pages, in MiB. Pages in the cache are sent as deltas. A
	// cache never takes more than an eighth of its guest's memory. 0 turns delta encoding off.
	DeltaCacheMiB uint64 `yaml:"delta_cache_mib"`

	// Encrypt the copies of a guest's incoming packets with ESP. A host that does not support ESP then sends no
	// copies. Disable this only on a trusted network. Use the same value on every node.
	EncryptInput bool `yaml:"encrypt_input"`

	// Move guests and replicas away from a failed disk or guest network, if another host is known to be better. If it
	// is false, hamgr still reports these faults, but guests see their effects until you move them. Use the same value
	// on every node.
	LeaveFailedParts bool `yaml:"leave_failed_parts"`

	// How long a host must have been healthy after a clean shutdown or reboot before its guests return to it
	// automatically. 0s turns these returns off. Use the same value on every node.
	ReturnAfter time.Duration `yaml:"return_after"`

	// How long a manager waits for the leader before it starts an election. A higher value tolerates slower disks.
	// Managers do not wait when heartbeats show that the leader's host is down. Use the same value on every node.
	ElectionTimeout time.Duration `yaml:"election_timeout"`

	// The minimum log level: debug, info, warn or error.
	LogLevel string `yaml:"log_level"`

	Witness bool `yaml:"-"` // it has joined as a witness, and has no guests

	Others map[string]string `yaml:"-"` // nodes that are no managers, as the cluster has told the node

	Mistake string       `yaml:"-"` // in the file, so that this is the configuration from before: see Run
	Works   func() error `yaml:"-"` // is called once the node works with this configuration; nil: nobody wants to know
	Live    *Live        `yaml:"-"` // follows reloads; it is set by Run

	places map[string]string // of the keys in the file, for people

	ambiguous finding.List // values in the file that may have been meant differently

	told bool // the managers are those that the cluster has told the node
}

// Heartbeat is how nodes watch each other.
type Heartbeat struct {
	// Time between two heartbeats.
	Interval time.Duration `yaml:"interval"`
	// Time without heartbeats after which a host is suspected to be down. hamgr adapts the actual limit to the delays
	// that it observes. A value above the default is also the minimum, unless heartbeat.min_timeout is set.
	Timeout time.Duration `yaml:"timeout"`
	// Replaces heartbeat.timeout for a host that is still reachable at its second_addr.
	SecondPathTimeout time.Duration `yaml:"second_path_timeout"`
	// Time that the daemon may take to restart on a running host before its guests are failed over.
	RestartGrace time.Duration `yaml:"restart_grace"`
	// Time without heartbeats that never causes a failover, regardless of the other timeouts. Set it if the network
	// has brief outages, for example when a bond switches links. If two nodes have different values, the higher one
	// applies between them.
	MinTimeout time.Duration `yaml:"min_timeout"`
	// Additional time that an unreachable host gets to return before a failover that reboots a guest, as in restart
	// mode. Failovers that keep the guest's memory do not wait. Use the same value on every node.
	RebootDelay time.Duration `yaml:"reboot_delay"`
}

// Default is the configuration of a node that was told nothing.
func Default() Config {
	host, _ := os.Hostname() // empty is caught by Validate
	host, _, _ = strings.Cut(host, ".")
	return Config{
		Node: host, DataDir: "/var/lib/hamgr", Identity: "/var/lib/hamgr/identity", DiskDir: "/var/lib/hamgr/disks", Socket: "/run/hamgr/hamgr.sock", RunDir: "/run/hamgr",
		LibvirtURI: "qemu:///system", MemoryDir: "/dev/shm/hamgr", Epoch: 25 * time.Millisecond, QuietEpoch: time.Second, Cluster: "hamgr",
		SyncMiB: 400, // a third of 10 Gbit/s: the checkpoints of other guests go the same way
		Heartbeat: Heartbeat{
			Interval: 20 * time.Millisecond, Timeout: 250 * time.Millisecond, SecondPathTimeout: time.Second,
			RestartGrace: 8 * time.Second, RebootDelay: 5 * time.Second,
		},
		// Nobody waits for it when the leader's host has died: see package cluster.
		ElectionTimeout:  500 * time.Millisecond,
		Port:             7400,
		LogLevel:         "info",
		EncryptInput:     true,
		LeaveFailedParts: true,
		ReturnAfter:      10 * time.Minute,
		VerifyInterval:   30 * 24 * time.Hour,
		VerifyMiB:        50,
		DeltaCacheMiB:    256,

		SecondPathFallback: true,
		CongestionControl:  transport.ControlAuto,
	}
}

// Load is Default, overlaid with what the node was told when it joined the cluster, and that with the file. At DefaultPath
// the file may be missing. A key that does not exist is an error, with its line. identity replaces the directory of that
// name, unless it is empty. Load does not validate: flags come after it.
func Load(path, identity string) (Config, error) {
	c := Default()
	text, err := yamlfile.ReadFile(path)
	if err != nil && !(errors.Is(err, fs.ErrNotExist) && path == DefaultPath) {
		return c, fmt.Errorf("configuration: %w", err)
	}
	if err := overlay(&c, path, text); err != nil { // it may say where the identity is
		return c, err
	}
	c.Identity = cmp.Or(identity, c.Identity)
	k, err := readKnown(c.Identity)
	if err != nil || k.Node == "" {
		return c, err
	}
	managers, identity := c.Managers, c.Identity
	c = Default()
	c.Node, c.Addr, c.Cluster, c.Port, c.Others = k.Node, k.Addr, k.Cluster, k.Port, k.Others
	c.Witness = k.Witness
	err = overlay(&c, path, text)
	if c.Identity = identity; len(managers) == 0 || k.began() {
		c.Managers, c.told = k.Managers, true
	}
	return c, err
}

// Place is where the file has a key, as the beginning of a message; empty: it does not.
func (c Config) Place(key string) string { return c.places[key] }

// overlay applies the keys of a file to c.
func overlay(c *Config, path string, text []byte) error {
	warnings, err := yamlfile.DecodeWithWarnings(text, c)
	if err != nil {
		return fmt.Errorf("configuration %s: %w", path, err)
	}
	c.ambiguous = ambiguousValues(path, warnings)
	c.lowerEnumerations()
	c.places = map[string]string{}
	for key, line := range yamlfile.Lines(text) {
		c.places[key] = fmt.Sprintf("%s, line %d: ", path, line)
	}
	return nil
}

// ParseManagers reads the form of the --managers flag, h1=10.0.0.1,h2=10.0.0.2.
func ParseManagers(s string) (map[string]string, error) {
	out := map[string]string{}
	for part := range strings.SplitSeq(s, ",") {
		name, addr, ok := strings.Cut(strings.TrimSpace(part), "=")
		if !ok || name == "" || addr == "" {
			return nil, fmt.Errorf("managers: %q is not name=address", part)
		}
		if _, twice := out[name]; twice {
			return nil, fmt.Errorf("managers: %s is listed twice", name)
		}
		out[name] = addr
	}
	return out, nil
}

// HeartbeatAddr is the host:port for heartbeats on the node at address addr; empty if that is.
func (c Config) HeartbeatAddr(addr string) string {
	if addr == "" {
		return ""
	}
	return net.JoinHostPort(addr, strconv.Itoa(c.Port))
}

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

var logLevels = map[string]slog.Level{
	"":      slog.LevelInfo,
	"debug": slog.LevelDebug,
	"info":  slog.LevelInfo,
	"warn":  slog.LevelWarn,
	"error": slog.LevelError,
}

// Level returns LogLevel as a level of package slog.
func (c Config) Level() slog.Level { return logLevels[strings.ToLower(c.LogLevel)] }
