package node

import (
	"io"
	"net"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/storage/wire"
)

// MergeMost bounds how long a live migration waits for the backup host to merge the disk writes that it has staged, in
// addition to DiskTime.
const MergeMost = 2 * time.Minute

// DiskTime returns how long a slow host may need to merge or to delete a copy of these disks.
func DiskTime(disks []wire.Disk) (merge, remove time.Duration) {
	var gib time.Duration
	for _, d := range disks {
		gib += time.Duration(d.Allocated >> 30)
	}
	return gib * 20 * time.Second, gib * 10 * time.Millisecond
}

// MoveRequest is the primary's first message on a transport.Move connection. It is one line of JSON.
type MoveRequest struct {
	Domain     string `json:"domain"`
	Generation uint64 `json:"generation"`
	preflight.RunsOn
}

// MoveAnswer is the backup host's reply. Unless it is a refusal, the migration stream follows.
type MoveAnswer struct {
	Refused string `json:"refused,omitempty"` // why the guest cannot be live-migrated
	Boots   bool   `json:"boots,omitempty"`   // the guest can be booted on the backup host instead
}

// duplexConn is a connection that can be half-closed.
type duplexConn interface {
	net.Conn
	CloseWrite() error
}

const relayBufferSize = 256 << 10

// Relay copies the migration stream in both directions until both have ended. An error in one direction also ends the
// other.
func Relay(a, b duplexConn) {
	var both sync.WaitGroup
	forward := func(to, from duplexConn) {
		// Hide ReadFrom and WriteTo, which would copy with a smaller buffer.
		_, err := io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, relayBufferSize))
		if err == nil {
			err = to.CloseWrite()
		}
		if err != nil {
			a.Close()
			b.Close()
		}
	}
	both.Go(func() { forward(a, b) })
	forward(b, a)
	both.Wait()
}
