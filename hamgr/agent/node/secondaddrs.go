package node

import (
	"fmt"
	"maps"
	"path/filepath"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/durable"
)

func secondAddrsFile(dataDir string) string { return filepath.Join(dataDir, "second-addrs.json") }

// SecondAddrs returns the second-path addresses of the other nodes as SaveSecondAddrs last saw them. A host that
// starts without a quorum has no cluster state, and needs them to announce its released guests.
func SecondAddrs(dataDir string) map[string]string {
	var addrs map[string]string
	_ = durable.ReadJSON(secondAddrsFile(dataDir), &addrs) // without the file, releases are reported on rejoining
	return addrs
}

// SaveSecondAddrs stores the second-path addresses in s, if they have changed.
func SaveSecondAddrs(dataDir string, s core.State) error {
	addrs := map[string]string{}
	for name, n := range s.Nodes {
		if n.Second != "" {
			addrs[name] = n.Second
		}
	}
	if maps.Equal(addrs, SecondAddrs(dataDir)) {
		return nil
	}
	if err := durable.ReplaceJSON(secondAddrsFile(dataDir), addrs); err != nil {
		return fmt.Errorf("save the second addresses of the nodes: %w", err)
	}
	return nil
}
