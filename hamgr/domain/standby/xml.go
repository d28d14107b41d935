package standby

import (
	"context"
	"fmt"
	"hash/fnv"
	"io"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// useReplicas gives the writable disks of a standby the files of its replica. What the guest sees of a disk
// stays as it is.
func useReplicas(ctx context.Context, t guestxml.Tree, spec Spec) error {
	d, err := t.Domain()
	if err != nil {
		return err
	}
	for i, e := range t.Devices("disk") {
		disk := &d.Devices.Disks[i]
		if !guestxml.IsWritable(disk) {
			continue
		}
		replica, ok := spec.Disks[disk.Target.Dev]
		if !ok {
			return fmt.Errorf("disk %s of %s has no replica here", disk.Target.Dev, d.Name)
		}
		under := spec.Under[disk.Target.Dev]
		if err := image.FillInode(ctx, &under); err != nil {
			return err
		}
		image.SetSource(e, replica, under)
	}
	return nil
}

// standbyXML makes a primary's XML wait for a restore: RAM in a memfd, a file without a name that others
// may write, taps of names no other domain uses, and a mark. MAC addresses, name and UUID
// stay. What the user wrote where it is changed goes into the mark, but for the disks: the former ones are not
// this guest's any more once it has run. One that moves has its memory as its user wants it.
func standbyXML(ctx context.Context, spec Spec, token string) (*libvirtxml.Domain, string, error) {
	t, err := guestxml.ReadTree(spec.XML)
	if err != nil {
		return nil, "", err
	}
	m := &virt.Mark{Token: token, State: virt.MarkWaiting, Moves: spec.Moves, Original: virt.OriginalOf(t)}
	if old := virt.MarkOf(t); old != nil { // it was a standby before: what it says now are hamgr's words
		m.Original = old.Original
	}
	t.RecordPrivateDIMMs(m.Original)
	t.SetOwn(virt.MarkNamespace, m.Element())
	t.RemoveAttr("id")
	switch {
	case spec.Moves:
		guestxml.Put(t.Element, "memoryBacking", virt.CopyElement(m.Original.SelectElement("memoryBacking")))
	case spec.trial:
		useOnDemandMemory(t)
	default:
		useSharedMemory(t)
	}
	nameTaps(t)
	if err := useReplicas(ctx, t, spec); err != nil {
		return nil, "", err
	}
	if spec.trial {
		keepLogs(t)
	}
	t.DoNotAwaitState() // of the standby that the guest was before
	t.AwaitState()
	d, err := t.Domain()
	return d, t.String(), err
}

// nameTaps gives the taps of a standby names that no other domain uses, of at most 15 characters, as names of links must be.
func nameTaps(t guestxml.Tree) {
	h := fnv.New32a()
	_, _ = io.WriteString(h, t.SelectElement("uuid").NotNil().Text())
	for i, n := range t.Devices("interface") {
		virt.SetTapName(n, fmt.Sprintf("%s%08x%d", hostnet.TapPrefix, h.Sum32(), i))
	}
}
