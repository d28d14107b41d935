package node

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/durable"
)

// writeDelayPerConnection limits how often a list of connections is written, so that a busy guest does not wear out the
// disk. The minimum interval is proportional to the length of the list.
const writeDelayPerConnection = 15 * time.Millisecond

// knownConnections holds a guest's latest TCP connections, and the list that was last written to disk.
type knownConnections struct {
	list, stored []apiv1.Connection
	storedAt     time.Time
}

// PutConnections records a guest's TCP connections. It also writes them to a file, for use after a power failure. The
// file is not synced, because without it clients only take longer to notice that the guest has rebooted.
func (n *Node) PutConnections(uuid string, list []apiv1.Connection) {
	value, known := n.connections.Load(uuid)
	k, _ := value.(knownConnections)
	k.list = list
	changed := !known || !slices.Equal(list, k.stored)
	due := time.Since(k.storedAt) > time.Duration(len(list))*writeDelayPerConnection
	write := func() error { return writeUnsynced(n.NoteOf("connections", uuid), list) }
	if changed && due && n.NoteWrites.Do(write) == nil {
		k.stored, k.storedAt = list, time.Now()
	}
	n.connections.Store(uuid, k)
}

func writeUnsynced(path string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o600)
}

// Connections returns the latest TCP connections of a guest that this host knows of.
func (n *Node) Connections(uuid string) (list []apiv1.Connection) {
	if k, known := n.connections.Load(uuid); known {
		return k.(knownConnections).list
	}
	if durable.ReadJSON(n.NoteOf("connections", uuid), &list) != nil {
		return nil
	}
	return list
}
