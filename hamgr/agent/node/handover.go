package node

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// Handover describes the disks that a guest has left on this host in a planned move. They are flushed, and are an exact
// image of the commit from which the guest continued on its new host, as long as their files have the same versions.
type Handover struct {
	// Hello describes the guest at the move. Its session is that of Moment.
	Hello  wire.Hello             `json:"hello"`
	Time   time.Time              `json:"time"`   // when the guest was paused
	Images map[string]image.Image `json:"images"` // by target
	Files  []storage.FileVersion  `json:"files"`  // the images and their backing files
}

// Moment returns the moment in the guest's history that the disks are an image of.
func (h Handover) Moment() wire.Moment { return wire.Moment{Session: h.Hello.Session, Epoch: 1} }

// HandoverOf returns the record of a guest's last planned move away from this host.
func (n *Node) HandoverOf(uuid string) durable.Record[Handover] {
	return durable.Record[Handover](n.NoteOf("handovers", uuid))
}
