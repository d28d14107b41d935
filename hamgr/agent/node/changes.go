package node

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"sync"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/durable"
)

// Changes are what hamgr has changed on this host for its guests. They outlive hamgr and reboots, so that hamgr release can take them
// back when no hamgr runs and no cluster answers.
type Changes struct {
	path string

	mu      sync.Mutex // guards what follows, and the file
	all     map[string]protocol.Change
	unknown bool // there is no file that says what an earlier process has done
}

// ReadChanges reads those of a host, by domain. Errors: fs.ErrNotExist, if hamgr has protected nothing here.
func ReadChanges(dataDir string) (map[string]protocol.Change, error) {
	all := map[string]protocol.Change{}
	if err := durable.ReadJSON(changesFile(dataDir), &all); err != nil {
		return map[string]protocol.Change{}, fmt.Errorf("read the record of hamgr's changes to this host's guests: %w", err)
	}
	return all, nil
}

func changesFile(dataDir string) string { return filepath.Join(dataDir, "guests.json") }

// openChanges begins anew if the file is damaged, or if hamgr is older than it: Follow writes it.
func openChanges(dataDir string) *Changes {
	all, err := ReadChanges(dataDir)
	return &Changes{path: changesFile(dataDir), all: all, unknown: err != nil}
}

// Follow notes what hamgr changes by a state. It is called before that is done.
func (c *Changes) Follow(node string, s core.State) error {
	if s.Index == 0 { // nothing is known yet
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.all
	if c.unknown { // any of these guests may have had a copy elsewhere
		before = map[string]protocol.Change{}
		for name, p := range s.Protections {
			before[name] = protocol.Change{UUID: p.UUID, Copied: true}
		}
	}
	err := c.saveLocked(protocol.ChangesOf(node, s, before))
	c.unknown = c.unknown && err != nil
	return err
}

// Copied notes that a guest may run on another host from now on: that host is about to get a copy, or may start it.
func (c *Changes) Copied(o core.Protection) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := maps.Clone(c.all)
	next[o.Domain] = protocol.Change{UUID: o.UUID, Autostart: o.Autostart, Copied: true}
	return c.saveLocked(next)
}

// ForgetChange is for a guest for which everything was taken back, while no hamgr runs here.
func ForgetChange(dataDir, domain string) error {
	c := openChanges(dataDir)
	if c.unknown {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	next := maps.Clone(c.all)
	delete(next, domain)
	return c.saveLocked(next)
}

// saveLocked writes the file if something in it is new.
func (c *Changes) saveLocked(next map[string]protocol.Change) error {
	if maps.Equal(c.all, next) && !c.unknown {
		return nil
	}
	text, err := json.MarshalIndent(next, "", " ")
	if err == nil {
		err = durable.MkdirAll(filepath.Dir(c.path), 0o711) // QEMU passes through to its disks
	}
	if err == nil {
		err = durable.Replace(c.path, text)
	}
	if err != nil {
		return fmt.Errorf("record hamgr's changes to this host's guests: %w", err)
	}
	c.all = next
	return nil
}
