package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// libvirt's test driver keeps the metadata of snapshots, but touches no image and takes no external snapshots. This file
// adds what the QEMU driver of libvirt 11.3 does to the images, in the same order.

// driver is the state of those additions.
type driver struct {
	pid           int
	library, qemu uint32 // the versions
	job           libvirt.DomainJobType
	unflushed     bool // a power cut could undo a change of the metadata
	reverts       int

	// The next revert returns revertError after revertSteps steps. steps has the names of those that have run.
	revertError error
	revertSteps int
	steps       []string
	allSteps    bool
}

func (b *bed) installDriver() {
	b.library, b.qemu = 11_003_000, 10_000_000
	intercept(b, "versions", &versions, func(context.Context, *virt.Host) (uint32, uint32, error) {
		return b.library, b.qemu, nil
	})
	intercept(b, "create", &createSnapshot, b.create)
	intercept(b, "revert", &revertSnapshot, b.revert)
	intercept(b, "delete", &deleteSnapshot, b.delete)
	intercept(b, "merge", &mergeDown, b.mergeDown)
	intercept(b, "job", &jobOf, func(*libvirt.Domain) (*libvirt.DomainJobInfo, error) {
		return &libvirt.DomainJobInfo{Type: b.job}, nil
	})
	intercept(b, "inspect", &inspect, func(h *virt.Host, ctx context.Context, name string) (virt.Info, error) {
		guest, err := h.Inspect(ctx, name)
		if guest.Lives() {
			guest.PID = b.pid
		}
		return guest, err
	})
	intercept(b, "edit", &editSnapshots, func(ctx context.Context, h *virt.Host, name string, edit func(*etree.Element) bool) error {
		b.unflushed = true
		return definition.EditSnapshots(ctx, h, name, edit)
	})
	intercept(b, "flush", &flushSnapshots, func(string) error {
		b.unflushed = false
		return nil
	})
	intercept(b, "space", &checkSpace, func() error { return nil })
	intercept(b, "allow merge", &allowMerge, func(context.Context, string, string) error { return nil })
	intercept(b, "cancel merge", &cancelMergeDown, func(context.Context, *virt.Host, string, *libvirtxml.DomainDisk) error {
		return nil
	})

	intercept(b, "read", &snapshotXML, snapshotXML)
	intercept(b, "persistent definition", &persistentDefinition, persistentDefinition)
	intercept(b, "read definition", &readDefinition, readDefinition)
	intercept(b, "define", &define, define)
	intercept(b, "destroy", &destroyIf, destroyIf)
	intercept(b, "resolve", &imagesOf, imagesOf)
	intercept(b, "stat", &stat, stat)
	intercept(b, "backing files", &backingFiles, backingFiles)
}

func (b *bed) wantFlushed() {
	b.Helper()
	if b.unflushed {
		b.Errorf("the metadata has not been flushed after the calls %q", b.calls)
	}
}

func overlayOf(s guestxml.Tree, target string) *etree.Element {
	return s.FindElement("disks/disk[@name='" + target + "']/source")
}

func baseOf(s guestxml.Tree, target string) string {
	return fileOf(sourceOf(s.SelectElement("domain"), target))
}

func isExternal(s guestxml.Tree) bool { return overlayOf(s, "vda") != nil }

func nameOf(s guestxml.Tree) string { return s.SelectElement("name").Text() }

// internalImages returns the files that hold an internal snapshot.
func (b *bed) internalImages(domain *etree.Element) (files []string) {
	for _, target := range targets {
		files = append(files, fileOf(sourceOf(domain, target)))
	}
	if domain.FindElement("os/nvram") != nil {
		files = append(files, "variables")
	}
	return files
}

// current returns the current snapshot, or an empty tree.
func (b *bed) current() guestxml.Tree {
	s, err := b.domain.SnapshotCurrent(0)
	if err != nil {
		return guestxml.Tree{}
	}
	defer s.Free()
	return treeOf(s)
}

// addOverlay creates a file that everybody can read, as libvirt does.
func (b *bed) addOverlay(file, base string) {
	b.tool("qemu-img", "create", "-f", "qcow2", "-o", "cluster_size=512", "-F", "qcow2", "-b", base, file)
	must(os.Chmod(b.path(file), 0o644))
}

// pivot makes a disk use another file. The guest keeps its PID.
func (b *bed) pivot(target, file string) {
	running, t := result(b.domain.IsActive()), b.definition()
	b.stop()
	sourceOf(t.Element, target).CreateAttr("file", b.path(file))
	b.define(t.String())
	if running {
		must(b.domain.Create())
	}
}

func (b *bed) create(d *libvirt.Domain, text string, flags libvirt.DomainSnapshotCreateFlags) (*libvirt.DomainSnapshot, error) {
	b.unflushed = true
	s, domain := result(guestxml.ReadTree(text)), b.definition()
	if flags&libvirt.DOMAIN_SNAPSHOT_CREATE_DISK_ONLY == 0 {
		created, err := d.CreateSnapshotXML(text, flags)
		if err == nil && flags&libvirt.DOMAIN_SNAPSHOT_CREATE_REDEFINE == 0 {
			for _, file := range b.internalImages(domain.Element) {
				b.tool("qemu-img", "snapshot", "-c", nameOf(s), file)
			}
		}
		return created, err
	}

	if flags&libvirt.DOMAIN_SNAPSHOT_CREATE_ATOMIC == 0 {
		b.Error("libvirt may take a snapshot of only some disks")
	}
	s.CreateElement("state").SetText(map[bool]string{true: "disk-snapshot", false: "shutoff"}[result(d.IsActive())])
	s.CreateElement("creationTime").SetText("1")
	s.CreateElement("memory").CreateAttr("snapshot", "no")
	if parent := b.current(); parent.Element != nil {
		s.CreateElement("parent").CreateElement("name").SetText(nameOf(parent))
	}
	disks := s.CreateElement("disks")
	for _, device := range domain.FindElements("devices/disk/target") {
		target, disk := device.SelectAttrValue("dev", ""), disks.CreateElement("disk")
		disk.CreateAttr("name", target)
		disk.CreateAttr("snapshot", "no")
		if file := target + "." + nameOf(s); slices.Contains(targets, target) {
			disk.CreateAttr("snapshot", "external")
			disk.CreateElement("source").CreateAttr("file", b.path(file))
			b.addOverlay(file, b.top(target))
			b.pivot(target, file)
		}
	}
	s.AddChild(domain.Element)
	return d.CreateSnapshotXML(s.String(), libvirt.DOMAIN_SNAPSHOT_CREATE_REDEFINE|libvirt.DOMAIN_SNAPSHOT_CREATE_CURRENT)
}

type step struct {
	name string
	run  func()
}

func (b *bed) revert(handle *libvirt.DomainSnapshot, flags libvirt.DomainSnapshotRevertFlags) error {
	b.unflushed = true
	b.reverts++
	s := treeOf(handle)
	memory := s.SelectElement("state").Text() == "running"
	if b.note() == nil {
		b.Error("a revert has begun without its note")
	}
	if memory && flags != libvirt.DOMAIN_SNAPSHOT_REVERT_PAUSED || !memory && flags != 0 {
		b.Errorf("got the flags %d, with which the guest could run while the note exists", flags)
	}

	finish := func() {
		must(handle.RevertToSnapshot(flags))
		b.pid++
	}
	steps := []step{{"stop", b.stop}}
	if isExternal(s) {
		steps = append(steps, b.externalRevert(s, memory, finish)...)
	} else {
		for _, file := range b.internalImages(s.SelectElement("domain")) {
			steps = append(steps, step{"apply to " + file, func() { b.tool("qemu-img", "snapshot", "-a", nameOf(s), file) }})
		}
		steps = append(steps, step{"finish", finish})
	}

	failure := b.revertError
	if b.revertError, b.allSteps = nil, b.revertSteps >= len(steps); failure != nil && !b.allSteps {
		steps = steps[:b.revertSteps]
	}
	for _, next := range steps {
		next.run()
		b.steps = append(b.steps, next.name)
	}
	return failure
}

// externalRevert returns the steps that put new overlays on a snapshot's images, and delete those of the current one.
func (b *bed) externalRevert(s guestxml.Tree, memory bool, revertMetadata func()) []step {
	for _, drive := range s.FindElements("*/devices/disk[@device='cdrom']") {
		if drive.SelectAttrValue("type", "") != "file" || drive.FindElement(".//source[@file]") != nil {
			b.Errorf("libvirt would refuse, or put an overlay on the medium in %s", guestxml.Tree{Element: drive})
		}
	}
	overlay := func(target string) string { return fmt.Sprint(target, ".revert", b.reverts) }
	addOverlays := func() {
		for _, target := range targets {
			b.addOverlay(overlay(target), baseOf(s, target))
		}
	}
	finish := func() {
		onOverlays := guestxml.Tree{Element: s.Copy()}
		if next := onOverlays.SelectElement("inactiveDomain"); next != nil {
			onOverlays.SelectElement("domain").Remove()
			next.Tag = "domain"
		}
		for _, target := range targets {
			sourceOf(onOverlays.SelectElement("domain"), target).CreateAttr("file", b.path(overlay(target)))
			overlayOf(s, target).CreateAttr("file", b.path(overlay(target)))
		}
		b.redefine(onOverlays, 0)
		revertMetadata()
		b.redefine(s, 0)
	}
	var deletions []step
	for _, target := range targets {
		file := fileOf(overlayOf(b.current(), target))
		deletions = append(deletions, step{"delete " + target, func() {
			if err := os.Remove(b.path(file)); !errors.Is(err, fs.ErrNotExist) {
				must(err)
			}
		}})
	}
	if !memory {
		return slices.Concat([]step{{"add overlays", addOverlays}}, deletions, []step{{"finish", finish}})
	}

	start := func() { // QEMU loads the memory while it is on the snapshot's images.
		b.define(guestxml.Tree{Element: s.SelectElement("domain").Copy()}.String())
		b.start()
		must(b.domain.Suspend())
	}
	return append([]step{{"start", start}, {"finish", func() { b.stop(); addOverlays(); finish() }}}, deletions...)
}

// wantMarked checks that nobody can revert to a snapshot into which later writes are about to be merged.
func (b *bed) wantMarked(s guestxml.Tree) {
	if got := s.SelectElement("description").NotNil().Text(); !strings.HasSuffix(got, deletionMark) || b.unflushed {
		b.Errorf("a merge has begun with the description %q (unflushed: %t)", got, b.unflushed)
	}
}

func (b *bed) delete(handle *libvirt.DomainSnapshot, flags libvirt.DomainSnapshotDeleteFlags) error {
	switch s := treeOf(handle); {
	case flags == libvirt.DOMAIN_SNAPSHOT_DELETE_METADATA_ONLY:
	case !isExternal(s):
		for _, file := range b.internalImages(s.SelectElement("domain")) {
			b.tool("qemu-img", "snapshot", "-d", nameOf(s), file)
		}
	case result(handle.IsCurrent(0)):
		b.Error("libvirt has been asked to merge the images that the guest writes to")
	case result(handle.NumChildren(0)) > 0: // In these tests, the child is the current snapshot.
		b.wantMarked(s)
		child := b.current()
		for _, target := range targets {
			merged := fileOf(overlayOf(s, target))
			b.tool("qemu-img", "commit", "-d", merged)
			b.tool("qemu-img", "rebase", "-u", "-F", "qcow2", "-b", baseOf(s, target), b.top(target))
			sourceOf(child.SelectElement("domain"), target).CreateAttr("file", b.path(baseOf(s, target)))
			must(os.Remove(b.path(merged)))
		}
		b.redefine(child, 0)
	}
	b.unflushed = true
	return handle.Delete(0)
}

func (b *bed) mergeDown(_ context.Context, _ *virt.Host, _ virt.Info, target, top string, progress func(_, _ uint64)) error {
	s := b.current()
	b.wantMarked(s)
	if top != b.path(b.top(target)) {
		b.Errorf("got a merge of %s, but %s is on %s", top, target, b.top(target))
	}
	b.tool("qemu-img", "commit", "-d", b.top(target))
	b.pivot(target, baseOf(s, target))
	progress(1, 1)
	return nil
}
