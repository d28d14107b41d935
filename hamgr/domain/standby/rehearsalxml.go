package standby

import (
	"context"
	"path/filepath"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// makeRehearsal marks a definition as a rehearsal, gives it another name and UUID, and makes its memory temporary.
func makeRehearsal(t guestxml.Tree, token, name, uuid string) {
	mark := temporaryMark(token)
	mark.Rehearsal = true
	t.SetOwn(virt.MarkNamespace, mark.Element())
	useOnDemandMemory(t)
	// The copy may allocate memory on any NUMA node. The free memory that hamgr checks is that of the whole host, and a
	// copy that exhausts one node could make the kernel kill another guest there.
	removeAll(t.Element, "numatune", "devices/memory/source/nodemask")
	renameAsTest(t, name, uuid)
}

// rehearsalTree returns the definition of a rehearsal.
func rehearsalTree(ctx context.Context, h *virt.Host, spec RehearsalSpec, token string) (t guestxml.Tree, err error) {
	if spec.Boot {
		t, err = bootTree(ctx, h, spec.Spec)
	} else {
		t, err = standbyTree(ctx, spec.Spec, token)
	}
	if err != nil {
		return t, err
	}

	makeRehearsal(t, token, rehearsalName, rehearsalUUID)
	t.FindElement("on_crash").NotNil().SetText("destroy")

	t.SetNVRAMPath(filepath.Join(spec.Dir, "variables"))
	t.FindElement("os/varstore").NotNil().CreateAttr("path", filepath.Join(spec.Dir, "variables.json"))
	for _, disk := range t.Devices("disk") {
		if target := virt.TargetDev(disk); spec.Disks[target].Path != "" {
			guestxml.Put(disk, "backingStore", nbdBackingStore(spec.Socket, target))
		}
	}

	t.DoNotAwaitState() // isolate would refuse the standby's arguments.
	if err := isolate(t); err != nil {
		return t, err
	}
	if !spec.Boot {
		t.AwaitState()
	}
	nameTaps(t, nil)
	return t, nil
}

// nbdBackingStore returns a <backingStore> element for a raw export of the NBD server at socket.
func nbdBackingStore(socket, export string) *etree.Element {
	e := etree.NewElement("backingStore")
	e.CreateAttr("type", "network")
	e.CreateElement("format").CreateAttr("type", "raw")
	source := e.CreateElement("source")
	source.CreateAttr("protocol", "nbd")
	source.CreateAttr("name", export)
	host := source.CreateElement("host")
	host.CreateAttr("transport", "unix")
	host.CreateAttr("socket", socket)
	e.CreateElement("backingStore") // An empty element ends the chain.
	return e
}
