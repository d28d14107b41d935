package diskmirror

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/storage/wire"
)

// A guest that shuts down writes to its disks after its last checkpoint. Those writes must not reach a replica that
// could still be restored (invariant I4). So they are kept until the cluster has agreed that the guest is off, and are
// then sent in a separate session.

// lastWritesTimeout bounds that session, during which the backup host flushes its disks.
const lastWritesTimeout = 30 * time.Second

// lastWrites holds the writes that the replica lacks after the guest's QEMU has exited.
type lastWrites struct {
	of      Session     // the session during which QEMU exited
	since   wire.Moment // the last commit
	writes  []wire.DiskWrite
	images  []imageStat // the guest's image files after the exit
	certain bool        // nothing else had written to the images at that time
}

// sendLastWrites completes the replica of a guest that is off, and tells the cluster.
func (t *Tracker) sendLastWrites(ctx context.Context, o *core.Protection) {
	last := t.last.lastWrites
	if o == nil || last == nil || o.Phase != core.Off || o.Generation != last.of.Policy.Generation+1 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, lastWritesTimeout)
	defer cancel()

	if err := last.recordAndSend(ctx, t.node, *o); err != nil {
		t.log.Warn("the replica lacks the guest's last writes until it runs again", "err", err)
		return
	}

	t.log.Info("the backup host has the guest's last writes", "writes", len(last.writes))
	// The replica is still incomplete if the guest has been started in the meantime, or its next start attaches a disk.
	info, err := t.node.Libvirt.Inspect(ctx, t.domain)
	if err == nil && info.IsOff() && !DisksRedefined(t.node, *o, info) {
		_ = t.node.Tell(ctx, core.Command{
			Kind: core.SpareFound, Domain: o.Domain, Generation: o.Generation,
			Spare: &core.Spare{Node: o.Keeper, Complete: true},
		})
	}
}

// recordAndSend records the state of the guest's images under a new session, and then sends the writes in it.
func (l *lastWrites) recordAndSend(ctx context.Context, n *node.Node, o core.Protection) error {
	xml := l.definition(ctx, n)
	note := imagesNote{Session: rand.Text(), Images: l.images, Certain: l.certain, Settings: settingsOf(xml, l.of.Info.Domain)}
	if !l.certain {
		note.Images = imagesOf(l.of.Volumes)
	}
	if err := note.save(n, o.UUID); err != nil {
		return fmt.Errorf("record the state of the images: %w", err)
	}
	return l.send(ctx, n, o, note.Session, xml)
}

// send commits the writes on the backup host, as the only epoch of a new session.
func (l *lastWrites) send(ctx context.Context, n *node.Node, o core.Protection, session, xml string) error {
	state := n.Cluster.State()
	hello := wire.Hello{
		Domain: o.Domain, UUID: o.UUID, Primary: o.Primary, Generation: o.Generation, RaftIndex: state.Index,
		DomainXML: xml, MemoryBytes: l.of.Info.MemoryBytes, Disks: node.WireDisks(l.of.Volumes),
		Boot: true, Last: true, Session: session, Known: []wire.Moment{l.since},
	}
	hello.NextXML, _ = n.Libvirt.PersistentDefinition(ctx, o.Domain) // The writes matter more than pending changes.
	var err error
	if hello.Firmware, err = image.ReadFirmware(l.of.Info.Domain); err != nil {
		return err
	}

	conn, err := n.Endpoint.Dial(ctx, transport.Checkpoint, state.Nodes[l.of.Policy.Backup].Addr)
	if err != nil {
		return err
	}

	sender := wire.NewSender(conn)
	defer sender.Close()

	if _, err := sender.Hello(ctx, hello); err != nil {
		return fmt.Errorf("open a session with %s: %w", l.of.Policy.Backup, err)
	}
	if err := sender.Disk(ctx, 1, l.writes); err != nil {
		return fmt.Errorf("send the writes to %s: %w", l.of.Policy.Backup, err)
	}

	end := wire.NewCheckpoint()
	end.Reset(1)
	end.DiskWrites = uint64(len(l.writes))
	if err := sender.End(ctx, end); err != nil {
		return fmt.Errorf("end the epoch on %s: %w", l.of.Policy.Backup, err)
	}
	if _, err := sender.WaitCommit(ctx); err != nil {
		return fmt.Errorf("wait for the commit on %s: %w", l.of.Policy.Backup, err)
	}
	return nil
}

// definition returns the XML for the guest's next start. If that has different disks than the replica, it returns the
// XML of the last run instead.
func (l *lastWrites) definition(ctx context.Context, n *node.Node) string {
	targets := func(i virt.Info) (list []string) {
		for _, disk := range guestxml.WritableDisks(i.Domain) {
			list = append(list, disk.Target.Dev)
		}
		return list
	}
	was := l.of.Info
	now, err := n.Libvirt.Inspect(ctx, was.Name)
	if err == nil && now.UUID == was.UUID && slices.Equal(targets(now), targets(was)) {
		return now.XML
	}
	return was.XML
}
