package standby

import (
	"context"
	"fmt"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// render returns a definition both parsed and as text, unless err is set.
func render(t guestxml.Tree, err error) (*libvirtxml.Domain, string, error) {
	if err != nil {
		return nil, "", err
	}
	d, err := t.Domain()
	return d, t.String(), err
}

// standbyTree turns a guest's definition into that of its standby, which has shared memory, the replica's disks, taps
// with known names, and a mark. The name, the UUID and the MAC addresses stay the same.
//
// The mark (virt.Mark) is an element in the domain's metadata. Its token identifies this standby. It also stores the
// user's version of each changed element, so that it can be restored later. It does not store the disks, because after
// a failover the former ones are outdated.
func standbyTree(ctx context.Context, spec Spec, token string) (guestxml.Tree, error) {
	t, err := guestxml.ReadTree(spec.XML)
	if err != nil {
		return t, err
	}
	m := &virt.Mark{Token: token, State: virt.MarkWaiting, Moves: spec.Moves, Original: virt.OriginalOf(t)}
	if old := virt.MarkOf(t); old != nil { // The guest was a standby before, so hamgr has already changed t.
		m.Original = old.Original
	}
	t.RecordPrivateDIMMs(m.Original)
	virt.SpareOutputFiles(t, m.Original)
	t.SetOwn(virt.MarkNamespace, m.Element())
	t.RemoveAttr("id")
	guest := t.SelectElement("name").NotNil().Text()
	virt.Retitle(t, func(title string) string { return virt.StandbyTitle(guest, title) })
	switch {
	case spec.Moves: // QEMU receives the memory itself, so the user's settings apply.
		guestxml.Put(t.Element, "memoryBacking", virt.CopyElement(m.Original.SelectElement("memoryBacking")))
	case spec.trial:
		useOnDemandMemory(t)
		makeTrial(t)
	default:
		useSharedMemory(t)
	}
	nameTaps(t, spec.taps)
	t.DoNotAwaitState() // A restored guest still has the arguments of its standby.
	t.AwaitState()
	return t, useReplicas(ctx, t, spec)
}

// temporaryMark returns the mark of a copy that never becomes the guest. CleanStale destroys such a copy if the daemon
// dies.
func temporaryMark(token string) *virt.Mark {
	return &virt.Mark{Token: token, State: virt.MarkWaiting, Moves: true, Original: etree.NewElement("original")}
}

// useReplicas points the writable disks at the replica's files. The devices that the guest sees do not change.
// If the replica is behind the guest, it also renews the VM generation ID.
func useReplicas(ctx context.Context, t guestxml.Tree, spec Spec) error {
	if spec.RollsBack {
		t.RenewGenerationID()
	}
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
		image.AwaitSetAside(ctx, spec.Under[disk.Target.Dev].Path)
		backing, err := image.WithTemplates(ctx, spec.Under[disk.Target.Dev])
		if err != nil {
			return err
		}
		image.SetSource(e, replica, backing...)
	}
	return nil
}

// renameAsTest gives a copy that never becomes the guest another name and UUID, a mark for hooks, and a title that says
// whose copy it is.
func renameAsTest(t guestxml.Tree, name, uuid string) {
	guest := t.SelectElement("name").NotNil().Text()
	virt.Retitle(t, func(string) string { return "[hamgr test of " + guest + ", do not use]" })
	t.SetOwn(virt.TestMarkNamespace, virt.TestMark(guest))
	for tag, text := range map[string]string{"name": name, "uuid": uuid} {
		e := etree.NewElement(tag)
		e.SetText(text)
		guestxml.Put(t.Element, tag, e)
	}
	if t.FindElement("hwuuid") == nil { // libvirt requires this entry to match <hwuuid>, or else <uuid>.
		t.FindElement("sysinfo/system/entry[@name='uuid']").NotNil().SetText(uuid)
	}
}
