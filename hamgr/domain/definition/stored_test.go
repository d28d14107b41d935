package definition

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
)

const (
	activeMark    = `<metadata><standby xmlns="urn:hamgr:standby:1" token="a" state="active"><original/></standby></metadata>`
	standbyMemory = `<memoryBacking><source type="memfd"/><access mode="shared"/></memoryBacking>`
	awaitsState   = `<commandline xmlns="http://libvirt.org/schemas/domain/qemu/1.0">` +
		`<arg value="-incoming"/><arg value="defer"/></commandline>`
)

func TestCleanSnapshot(t *testing.T) {
	mark := func(attributes, original string) string {
		return strings.NewReplacer(`state="active"`, attributes, "<original/>", "<original>"+original+"</original>").
			Replace(activeMark)
	}
	tap := func(name string) string {
		return `<devices><interface><target dev="` + name + `"/></interface></devices>`
	}
	const pinned, unshared = `<cpu mode="custom"/>`, "<nosharepages/>"
	for name, c := range map[string]struct{ tag, before, want string }{
		"after a live migration": {
			"domain", mark(`state="active" moves="true"`, `<cpu mode="host-model"/>`) + pinned + tap("hs0123abcd0") + awaitsState,
			pinned + "<devices><interface/></devices>",
		},
		"libvirt refuses another kind of memory": {"domain", activeMark + standbyMemory + awaitsState, activeMark + standbyMemory},
		"it is clean already":                    {"domain", activeMark + standbyMemory, activeMark + standbyMemory},
		"the owner's own argument":               {"domain", awaitsState, awaitsState},
		"a replica":                              {"domain", mark(`state="waiting"`, "<cpu/>") + awaitsState, mark(`state="waiting"`, "<cpu/>") + awaitsState},
		"the owner's settings": {
			"inactiveDomain",
			mark(`state="active"`, "<memoryBacking>"+unshared+`</memoryBacking><interface index="0" dev="web"/>`) +
				standbyMemory + tap("hs0123abcd0") + awaitsState,
			"<memoryBacking>" + unshared + "</memoryBacking>" + tap("web"),
		},
		"the owner's later edits": {
			"inactiveDomain", activeMark + strings.Replace(standbyMemory, "<access", "<hugepages/><access", 1) + tap("lan"),
			"<memoryBacking><hugepages/></memoryBacking>" + tap("lan"),
		},
	} {
		wrap := func(text string) string { return "<s><" + c.tag + ">" + text + "</" + c.tag + "></s>" }
		snapshot, err := guestxml.ReadTree(wrap(c.before))
		check.Must(t, err)
		if changed := cleanSnapshot(snapshot.Element); snapshot.String() != wrap(c.want) || changed != (c.before != c.want) {
			t.Errorf("%s: got %s (changed: %t), want %s", name, snapshot, changed, wrap(c.want))
		}
	}
}

func TestStoredDefinitionsAreCleaned(t *testing.T) {
	b, usual := newRestoreBed(t), snapshotDir
	snapshotDir = t.TempDir()
	defer func() { snapshotDir = usual }()
	marked := strings.Replace(b.from.XML, "<os>", activeMark+"<os>", 1)
	define := func() {
		check.Must(t, b.host.WithConnection(t.Context(), "define", func(c *libvirt.Connect) error { return virt.DefineXML(c, marked) }))
	}
	// The snapshot is passed as a whole, because the definition does not keep its mark for long.
	take := func(name string) {
		b.snapshot("<name>" + name + "</name><state>shutoff</state><creationTime>1</creationTime>" + marked)
		check.Must(t, os.MkdirAll(filepath.Join(snapshotDir, b.from.Name), 0o700))
		check.Must(t, os.WriteFile(filepath.Join(snapshotDir, b.from.Name, name+".xml"), nil, 0o600))
	}
	awaitClean := func(what string) {
		t.Helper()
		check.Until(t, what, func() bool { return !strings.Contains(b.definition()+b.snapshots(), "urn:hamgr") })
	}
	define()
	take("earlier")

	ctx, cancel := context.WithCancel(t.Context())
	var cleaner sync.WaitGroup
	defer cleaner.Wait()
	defer cancel()
	cleaner.Go(func() { CleanStored(ctx, b.host) })
	awaitClean("what existed before is clean")
	take("later")
	awaitClean("a new snapshot is clean")
	define()
	awaitClean("a new definition is clean")
	if got := strings.Count(b.snapshots(), "<domainsnapshot>"); got != 2 {
		t.Errorf("got %d snapshots, want 2", got)
	}
}

// A revert stops the guest and starts another QEMU, to which nobody lends the owner's name.
func TestSnapshotOfAnOverlayNamesTheSetAsideImage(t *testing.T) {
	b := newRestoreBed(t)
	b.host.Images.Own = filepath.Join(b.dir, "disks")
	o := image.Own{Target: "vda", Path: b.dir + "/web", Name: b.dir + "/web", Aside: b.dir + "/web.hamgr-base", IsAside: true}
	b.recordOwn(b.from.UUID, o)
	overlay := filepath.Join(b.host.Images.Own, "web", "2", storage.OwnOverlayName("vda"))
	for name, source := range map[string]string{
		"image":   o.Path + "'/>",
		"overlay": overlay + "'/><backingStore type='file'><format type='raw'/><source file='" + o.Path + "'/></backingStore>",
	} {
		b.snapshot("<name>" + name + "</name><state>shutoff</state><creationTime>1</creationTime>" +
			strings.Replace(b.from.XML, "/srv/old.raw'/>", source, 1))
	}

	check.Must(t, cleanSnapshots(t.Context(), b.host, b.from.Name))
	if got := b.snapshots(); strings.Count(got, o.Aside+"'") != 1 || strings.Count(got, o.Path+"'") != 1 {
		t.Errorf("got %s, want the set-aside name below the overlay, and nowhere else", got)
	}
}

// snapshot adds a snapshot with the given elements.
func (b *restoreBed) snapshot(elements string) {
	check.Must(b, b.host.WithDomain(b.Context(), b.from.Name, "add a snapshot to", func(d *libvirt.Domain) error {
		s, err := d.CreateSnapshotXML("<domainsnapshot>"+elements+"</domainsnapshot>", libvirt.DOMAIN_SNAPSHOT_CREATE_REDEFINE)
		if err != nil {
			return err
		}
		return s.Free()
	}))
	b.Cleanup(func() {
		_ = b.host.WithDomain(context.Background(), b.from.Name, "undefine", func(d *libvirt.Domain) error {
			return d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_SNAPSHOTS_METADATA)
		})
	})
}

// snapshots returns the XML of all snapshots.
func (b *restoreBed) snapshots() (all string) {
	check.Must(b, b.host.WithDomain(b.Context(), b.from.Name, "list the snapshots of", func(d *libvirt.Domain) error {
		list, err := d.ListAllSnapshots(0)
		for _, s := range list {
			text, _ := s.GetXMLDesc(0)
			all += text
			s.Free()
		}
		return err
	}))
	return all
}
