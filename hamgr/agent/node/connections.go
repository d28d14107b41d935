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

// writeEach is the time for each connection of a list before its file is written again, so that a busy guest does not wear the disk.
const writeEach = 15 * time.Millisecond

// knownConnections are the TCP connections that a guest had last.
type knownConnections struct {
	list, stored []apiv1.Connection
	storedAt     time.Time
}

// PutConnections keeps those of a guest. Their file is for the time after a power cut. It is not flushed: without it, clients only
// notice a boot later.
func (n *Node) PutConnections(uuid string, list []apiv1.Connection) {
	value, known := n.connections.Load(uuid)
	k, _ := value.(knownConnections)
	k.list = list
	changed := !known || !slices.Equal(list, k.stored)
	if changed && time.Since(k.storedAt) > time.Duration(len(list))*writeEach && writeLazily(n.NoteOf("connections", uuid), list) == nil {
		k.stored, k.storedAt = list, time.Now()
	}
	n.connections.Store(uuid, k)
}

func writeLazily(path string, v any) error {
	text, err := json.Marshal(v)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o700)
	}
	if err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	return err
}

// Connections are those that a guest had last, as far as this host knows.
func (n *Node) Connections(uuid string) (list []apiv1.Connection) {
	if k, known := n.connections.Load(uuid); known {
		return k.(knownConnections).list
	}
	if durable.ReadJSON(n.NoteOf("connections", uuid), &list) != nil {
		return nil
	}
	return list
}
