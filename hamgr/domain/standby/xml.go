package standby

import (
	"context"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"path/filepath"
	"strings"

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

// ramFile is the way to the file of a QEMU's RAM: a memfd of that size, which has no name, and ends with
// QEMU. libvirt needs no configuration for it.
func ramFile(pid int, size uint64) (string, bool) {
	files, _ := filepath.Glob(virt.ProcPath(pid, "fd/*"))
	for _, path := range files {
		to, err := os.Readlink(path)
		if err != nil || !strings.HasPrefix(to, memfdPrefix) {
			continue
		}
		if st, err := os.Stat(path); err == nil && uint64(st.Size()) == size {
			return path, true
		}
	}
	return "", false
}

// memfdPrefix begins the name that /proc has for such a file (backends/hostmem-memfd.c in QEMU).
const memfdPrefix = "/memfd:memory-backend-memfd"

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
	t.SetOwn(virt.MarkNamespace, m.Element())
	t.RemoveAttr("id")
	// Shared, so that the restored guest writes into the file: a private mapping would keep
	// each page that it changes twice. Neither huge nor locked pages, which a replica has not.
	backing := guestxml.Build("memoryBacking", onDemand())
	if spec.Moves {
		backing = virt.CopyElement(m.Original.SelectElement("memoryBacking"))
	}
	guestxml.Put(t.Element, "memoryBacking", backing)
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

// onDemand is memory that takes no room before it is written to.
func onDemand() *libvirtxml.DomainMemoryBacking {
	return &libvirtxml.DomainMemoryBacking{
		MemorySource:     &libvirtxml.DomainMemorySource{Type: "memfd"},
		MemoryAccess:     &libvirtxml.DomainMemoryAccess{Mode: "shared"},
		MemoryAllocation: &libvirtxml.DomainMemoryAllocation{Mode: "ondemand"},
	}
}

// nameTaps gives the taps of a standby names that no other domain uses, of at most 15 characters, as names of links must be.
func nameTaps(t guestxml.Tree) {
	h := fnv.New32a()
	_, _ = io.WriteString(h, t.SelectElement("uuid").NotNil().Text())
	for i, n := range t.Devices("interface") {
		virt.SetTapName(n, fmt.Sprintf("%s%08x%d", hostnet.TapPrefix, h.Sum32(), i))
	}
}
