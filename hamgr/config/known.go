package config

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"uuid"

	"github.com/hamgr/hamgr/internal/durable"
)

// Known is what a node was told when it became one. It is the configuration of a node that was told nothing else.
type Known struct {
	Node     string            `yaml:"node" json:"node"`
	Addr     string            `yaml:"addr" json:"addr"`
	Cluster  string            `yaml:"cluster" json:"cluster"`
	Managers map[string]string `yaml:"managers" json:"managers"`
	Others   map[string]string `yaml:"others" json:"others"` // the nodes that are no managers
	Port     int               `yaml:"port" json:"port"`
	Witness  bool              `yaml:"witness,omitempty" json:"witness,omitempty"` // it has joined as a witness
}

// began says that the cluster has this one manager, as after hamgr cluster init. Others become managers later: a cluster that
// waited for those in a file would never begin, as it is the cluster that makes them nodes.
func (k Known) began() bool { return len(k.Managers) == 1 && k.Managers[k.Node] == k.Addr }

// Equal says that two know the same nodes.
func (k Known) Equal(o Known) bool {
	return maps.Equal(k.Managers, o.Managers) && maps.Equal(k.Others, o.Others)
}

// knownFile is beside what the node proves with who it is: both are made at once, and go at once.
const knownFile = "cluster.yaml"

// WriteKnown keeps it in the directory of a node's identity, for Load.
func WriteKnown(identity string, k Known) error {
	if err := durable.ReplaceYAML(filepath.Join(identity, knownFile), k); err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	return nil
}

// Remember is WriteKnown for a node that was told something else before. One that was told nothing is not: its
// configuration says it all.
func Remember(identity string, k Known) error {
	old, err := readKnown(identity)
	if err != nil || old.Node == "" || old.Equal(k) {
		return err
	}
	old.Managers, old.Others = k.Managers, k.Others
	return WriteKnown(identity, old)
}

// Readdress is WriteKnown for a node that has got another address. k is what another node knows of the cluster.
func Readdress(identity string, k Known, addr string) error {
	old, err := readKnown(identity)
	if err != nil {
		return err
	}
	k.Node, k.Witness, k.Addr = old.Node, old.Witness, addr
	for _, nodes := range []map[string]string{k.Managers, k.Others} {
		if nodes[k.Node] != "" {
			nodes[k.Node] = addr
		}
	}
	return WriteKnown(identity, k)
}

// readKnown is nothing for a host that is no node yet.
func readKnown(identity string) (k Known, err error) {
	path := filepath.Join(identity, knownFile)
	if err := durable.ReadYAML(path, &k); err != nil {
		return k, fmt.Errorf("configuration %s: %w", path, err)
	}
	return k, nil
}

// NodeID reads the id of this installation from dir/node-id, and makes it on the first
// call. It tells two hosts of one name apart. A file that holds no UUID is an error, not
// a reason for a new id.
func NodeID(dir string) (string, error) {
	path := filepath.Join(dir, "node-id")
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err = makeNodeID(dir, path); err == nil || errors.Is(err, fs.ErrExist) {
			text, err = os.ReadFile(path)
		}
	}
	if err != nil {
		return "", fmt.Errorf("node id: %w", err)
	}
	id, err := uuid.Parse(strings.TrimSpace(string(text)))
	if err != nil {
		return "", fmt.Errorf("node id: %s contains %q: %w; remove the file to make this host a new node", path, text, err)
	}
	return id.String(), nil
}

// makeNodeID writes the whole file or none. Of two processes at once the first wins.
func makeNodeID(dir, path string) error {
	if err := os.MkdirAll(dir, 0o711); err != nil { // QEMU passes through to its disks
		return err
	}
	f, err := os.CreateTemp(dir, "node-id.new*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString(uuid.New().String() + "\n")
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), path); err != nil { // unlike a rename it replaces nothing
		return err
	}
	return durable.SyncDir(dir)
}
