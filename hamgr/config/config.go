package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/switches"
	"github.com/hamgr/hamgr/internal/yamlfile"
)

// DefaultPath is where hamgr serve looks for its configuration.
const DefaultPath = "/etc/hamgr/hamgr.yaml"

// InFile ends the advice to change a setting.
const InFile = " in " + DefaultPath + ", and run systemctl restart hamgr"

// Config is all that one node can be told. Durations are written as in 25ms or 8s.
type Config struct {
	Node     string            `yaml:"node"`        // this node's name; the host name if empty
	Addr     string            `yaml:"addr"`        // this node's management address, an IP without port
	Second   string            `yaml:"second_addr"` // its address on a network of other switches (the guests', storage's), for heartbeats; may be empty
	Managers map[string]string `yaml:"managers"`    // name to address of the 1, 3 or 5 managers that a new cluster begins with, and where a node finds it; the same on every node
	Cluster  string            `yaml:"cluster"`     // keeps apart clusters that share a network

	DataDir    string `yaml:"data_dir"`    // the log of the cluster; on a disk that keeps its word at a sync
	Identity   string `yaml:"identity"`    // the directory with what this node proves with that it is one (package identity)
	Socket     string `yaml:"socket"`      // the API for this host's root, a unix socket
	LibvirtURI string `yaml:"libvirt_uri"` // where this host's guests are
	MemoryDir  string `yaml:"memory_dir"`  // a tmpfs for what a replica has beside its main memory
	RunDir     string `yaml:"run_dir"`     // what ends with a reboot: on a tmpfs
	DiskDir    string `yaml:"disk_dir"`    // replicas of guests' disks, and the disks of guests that were restored here

	// SharedStorage are directories and devices that all hosts reach under the same name, such as a volume of a storage
	// network. File systems like NFS and CephFS are recognised without it.
	SharedStorage []string `yaml:"shared_storage"`

	// Switches are those between clients and the members of scale groups. They send flows straight to who serves them.
	Switches []switches.Config `yaml:"switches"`

	Trace        string `yaml:"trace"`         // a file for the moments of each epoch (package trace); none if empty
	InspectorURL string `yaml:"inspector_url"` // a receiver of alarms, of type doctor; none if empty

	Alarms []Receiver `yaml:"alarms"` // the other receivers; see Receivers

	HostEvents HostEvents `yaml:"host_events"` // what is done when a monitor says that a host fails

	Epoch     time.Duration `yaml:"epoch"`          // between two checkpoints, for protections that ask for nothing else
	SyncMiB   uint64        `yaml:"sync_mib_per_s"` // what the first copy of a guest's memory to its backup may take of the network
	Heartbeat Heartbeat     `yaml:"heartbeat"`
	Port      int           `yaml:"port"` // TCP between nodes, and UDP for their heartbeats; the same on every node

	// QuietEpoch is the longest time between two checkpoints of a guest that sends nothing. What it has done since the last one is
	// done again after a failover.
	QuietEpoch time.Duration `yaml:"quiet_epoch"`

	// EncryptInput has the kernels encrypt the copies of what is sent to a guest. Without it, they are readable on the network.
	EncryptInput bool `yaml:"encrypt_input"`

	// ElectionTimeout is for how long a manager waits for the leader until it stands for
	// election. A longer one survives a slower disk. If heartbeats say that the leader's host is dead, nobody waits.
	ElectionTimeout time.Duration `yaml:"election_timeout"`

	Witness bool `yaml:"-"` // it has joined as a witness, and has no guests

	Others map[string]string `yaml:"-"` // nodes that are no managers, as the cluster has told the node

	older    `yaml:",inline"`
	Outdated []string `yaml:"-"` // older keys in the file, each with what to write instead

	Mistake string       `yaml:"-"` // in the file, so that this is the configuration from before: see Run
	Works   func() error `yaml:"-"` // is called once the node works with this configuration; nil: nobody wants to know

	places map[string]string // of the keys in the file, for people

	told bool // the managers are those that the cluster has told the node
}

// Heartbeat is how nodes watch each other.
type Heartbeat struct {
	Interval          time.Duration `yaml:"interval"`            // between two
	Timeout           time.Duration `yaml:"timeout"`             // of silence until a host is suspected
	SecondPathTimeout time.Duration `yaml:"second_path_timeout"` // the same, for a host that is still heard at its second_addr
	RestartGrace      time.Duration `yaml:"restart_grace"`       // for hamgr to be restarted on a host that lives

	olderHeartbeat `yaml:",inline"`
}

// Default is the configuration of a node that was told nothing.
func Default() Config {
	host, _ := os.Hostname() // empty is caught by Validate
	host, _, _ = strings.Cut(host, ".")
	return Config{
		Node: host, DataDir: "/var/lib/hamgr", Identity: "/var/lib/hamgr/identity", DiskDir: "/var/lib/hamgr/disks", Socket: "/run/hamgr/hamgr.sock", RunDir: "/run/hamgr",
		LibvirtURI: "qemu:///system", MemoryDir: "/dev/shm/hamgr", Epoch: 25 * time.Millisecond, QuietEpoch: time.Second, Cluster: "hamgr",
		SyncMiB:   400, // a third of 10 Gbit/s: the checkpoints of other guests go the same way
		Heartbeat: Heartbeat{Interval: 20 * time.Millisecond, Timeout: 250 * time.Millisecond, SecondPathTimeout: time.Second, RestartGrace: 8 * time.Second},
		// Nobody waits for it when the leader's host has died: see package cluster.
		ElectionTimeout: 500 * time.Millisecond,
		Port:            7400,
		EncryptInput:    true,
	}
}

// Load is Default, overlaid with what the node was told when it joined the cluster, and that with the file. At DefaultPath
// the file may be missing. A key that does not exist is an error, with its line. identity replaces the directory of that
// name, unless it is empty. Load does not validate: flags come after it.
func Load(path, identity string) (Config, error) {
	c := Default()
	text, err := os.ReadFile(path)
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

// overlay has the older keys of a file first: where it has both, the new one counts.
func overlay(c *Config, path string, text []byte) error {
	var file Config
	if err := yamlfile.Decode(text, &file); err != nil {
		return fmt.Errorf("configuration %s: %w", path, err)
	}
	c.adopt(file)
	if err := yamlfile.Decode(text, c); err != nil {
		return fmt.Errorf("configuration %s: %w", path, err)
	}
	c.older, c.Heartbeat.olderHeartbeat = older{}, olderHeartbeat{}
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
			return nil, fmt.Errorf("managers: %s is there twice", name)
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
