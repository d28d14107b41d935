package definition

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/beevik/etree"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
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
	b := newRestoreBed(t)
	useSnapshotDir(t, t.TempDir())
	marked := strings.Replace(b.from.XML, "<os>", activeMark+"<os>", 1)
	// The snapshot is passed as a whole, because the definition does not keep its mark for long.
	take := func(name string) {
		b.snapshotOf(name, marked)
		check.Must(t, os.MkdirAll(filepath.Join(snapshotDir, b.from.Name), 0o700))
		check.Must(t, os.WriteFile(filepath.Join(snapshotDir, b.from.Name, name+".xml"), nil, 0o600))
	}
	awaitClean := func(what string) {
		t.Helper()
		check.Until(t, what, func() bool { return !strings.Contains(b.definition()+b.snapshots(), "urn:hamgr") })
	}
	b.defineAsItIs(marked)
	take("earlier")

	ctx, cancel := context.WithCancel(t.Context())
	var cleaner sync.WaitGroup
	defer cleaner.Wait()
	defer cancel()
	cleaner.Go(func() { CleanStored(ctx, b.host) })
	awaitClean("what existed before is clean")
	take("later")
	awaitClean("a new snapshot is clean")
	b.defineAsItIs(marked)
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
		b.snapshotOf(name, strings.Replace(b.from.XML, "/srv/old.raw'/>", source, 1))
	}

	check.Must(t, CleanSnapshots(t.Context(), b.host, b.from.Name))
	if got := b.snapshots(); strings.Count(got, o.Aside+"'") != 1 || strings.Count(got, o.Path+"'") != 1 {
		t.Errorf("got %s, want the set-aside name below the overlay, and nowhere else", got)
	}
}

func TestSnapshotWithOneCleanDefinitionIsChanged(t *testing.T) {
	for range 10 { // The definitions are visited in a random order.
		for _, text := range []string{
			"<domain>" + activeMark + "</domain><inactiveDomain/>", "<domain/><inactiveDomain>" + activeMark + "</inactiveDomain>",
		} {
			snapshot, err := guestxml.ReadTree("<s>" + text + "</s>")
			check.Must(t, err)
			if !cleanSnapshot(snapshot.Element) {
				t.Fatalf("got no change for %s", text)
			}
		}
	}
}

func TestCleanDefinitionKeepsSharedMemoryThatADeviceNeeds(t *testing.T) {
	for device, kept := range map[string]bool{
		"": false,
		"<filesystem><driver type='virtiofs'/><source dir='/srv'/><target dir='srv'/></filesystem>":                   true,
		"<interface type='vhostuser'><source type='unix' path='/s' mode='client'/><model type='virtio'/></interface>": true,
	} {
		b := newRestoreBed(t)
		b.defineAsItIs(strings.Replace(b.with(device), "<os>", activeMark+standbyMemory+"<os>", 1))
		check.Must(t, cleanDefinition(t.Context(), b.host, b.from.Name))
		if got := b.definition(); strings.Contains(got, "memfd") != kept {
			t.Errorf("got %s, want shared memory: %t", got, kept)
		}
	}
}

// Each definition causes an event, and so another cleaning.
func TestCleanGuestsAreNotDefinedAgain(t *testing.T) {
	b := newRestoreBed(t)
	check.Must(t, b.host.WithConnection(t.Context(), "start a transient guest", func(c *libvirt.Connect) error {
		d, err := c.DomainCreateXML("<domain type='test'><name>transient</name><memory>1024</memory>"+activeMark+
			"<os><type>hvm</type></os></domain>", 0)
		t.Cleanup(func() { check.Must(t, errors.Join(d.Destroy(), d.Free())) })
		return err
	}))
	events := b.host.Events(t.Context(), virt.EventDefined)
	definedMeanwhile := func() (names []string) {
		for last := newRestoreBed(t).from.Name; ; { // Events arrive in order.
			e := check.Receive(t, events, "a definition")
			if e.Domain == last {
				return names
			}
			names = append(names, e.Domain)
		}
	}

	definedMeanwhile()
	check.Must(t, errors.Join(cleanDefinition(t.Context(), b.host, b.from.Name), cleanDefinition(t.Context(), b.host, "transient")))
	if names := definedMeanwhile(); len(names) > 0 {
		t.Errorf("got new definitions of %q, want none", names)
	}
}

// libvirt forgets a snapshot whose new metadata it cannot write.
func TestSnapshotsStayAsTheyAreOnAFullDisk(t *testing.T) {
	check.NeedRoot(t)
	for name, c := range map[string]struct {
		fs, options string
		full        bool
	}{"full": {"tmpfs", "size=64k", true}, "free space": {"tmpfs", "size=2m", false}, "unknown size": {"ramfs", "", false}} {
		t.Run(name, func(t *testing.T) {
			b, dir := newRestoreBed(t), t.TempDir()
			check.Must(t, unix.Mount("none", dir, c.fs, 0, c.options))
			t.Cleanup(func() { check.Must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
			useSnapshotDir(t, dir)
			b.snapshotOf("clean", b.from.XML)
			check.Must(t, CleanSnapshots(t.Context(), b.host, b.from.Name))

			b.snapshotOf("marked", strings.Replace(b.from.XML, "<os>", activeMark+"<os>", 1))
			err := CleanSnapshots(t.Context(), b.host, b.from.Name)
			if got := b.snapshots(); (err != nil) != c.full || strings.Contains(got, "urn:hamgr") != c.full {
				t.Errorf("got %v and %s, want an error and no change: %t", err, got, c.full)
			}
		})
	}
}

func describeSnapshot(snapshot *etree.Element) bool {
	guestxml.Put(snapshot, "description", guestxml.Build("description", "edited"))
	return true
}

func TestCurrentSnapshotIsEditedFirst(t *testing.T) {
	b := newRestoreBed(t)
	useSnapshotDir(t, t.TempDir())
	d := b.domain()
	edit := func() (names []string) {
		check.Must(t, EditSnapshots(t.Context(), b.host, b.from.Name, func(s *etree.Element) bool {
			names = append(names, s.SelectElement("name").Text())
			return describeSnapshot(s)
		}))
		return names
	}
	b.snapshotOf("a", b.from.XML)
	b.snapshotOf("b", b.from.XML)
	if got := edit(); len(got) != 2 {
		t.Errorf("got %q without a current snapshot, want both", got)
	}
	for _, name := range []string{"a", "b"} {
		check.Must(t, b.snapshotNamed(name).RevertToSnapshot(0))
		if got := edit(); got[0] != name || len(got) != 3 {
			t.Errorf("got %q, want %s, and then all", got, name)
		}
	}
	check.Must(t, b.snapshotNamed("a").Delete(0))
	if current, err := d.HasCurrentSnapshot(0); !current || len(edit()) != 1 {
		t.Errorf("got a current snapshot: %t (%v), want it to be edited once", current, err)
	}
}

func TestEditOfSnapshotsFreesThem(t *testing.T) {
	b := newRestoreBed(t)
	useSnapshotDir(t, t.TempDir())
	b.snapshotOf("a", b.from.XML)
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	c, err := virt.Query(t.Context(), h, "keep the connection", func(c *libvirt.Connect) (*libvirt.Connect, error) { return c, c.Ref() })
	check.Must(t, errors.Join(err, EditSnapshots(t.Context(), h, b.from.Name, describeSnapshot), h.Close()))
	if references, err := c.Close(); references > 0 || err != nil {
		t.Errorf("got %d references to the connection (%v), want none", references, err)
	}
}

func TestDeletedSnapshotsDoNotComeBack(t *testing.T) {
	b := newRestoreBed(t)
	useSnapshotDir(t, t.TempDir())
	b.snapshotOf("a", b.from.XML)
	b.snapshotOf("b", b.from.XML)
	first, second := b.snapshotNamed("a"), b.snapshotNamed("b")
	check.Must(t, EditSnapshots(t.Context(), b.host, b.from.Name, func(*etree.Element) bool {
		return errors.Join(first.Delete(0), second.Delete(0)) == nil
	}))
	if got := b.snapshots(); got != "" {
		t.Errorf("got %s, want no snapshot", got)
	}
}

func TestRefusedSnapshotDoesNotAffectTheOthers(t *testing.T) {
	b := newRestoreBed(t)
	useSnapshotDir(t, t.TempDir())
	b.snapshotOf("a", b.from.XML)
	b.snapshotOf("b", b.from.XML)
	var spoil sync.Once
	err := EditSnapshots(t.Context(), b.host, b.from.Name, func(s *etree.Element) bool {
		spoil.Do(func() { s.SelectElement("state").SetText("unheard-of") })
		return describeSnapshot(s)
	})
	if got := b.snapshots(); !strings.Contains(fmt.Sprint(err), "unheard-of") || strings.Count(got, "edited") != 1 {
		t.Errorf("got %v and %s, want libvirt's refusal, and one edited snapshot", err, got)
	}
}

// domainWithJob adds jobs to libvirt's test driver.
type domainWithJob struct {
	*libvirt.Domain
	job libvirt.DomainJobType
}

func (d domainWithJob) GetJobInfo() (*libvirt.DomainJobInfo, error) {
	return &libvirt.DomainJobInfo{Type: d.job}, nil
}

func TestSnapshotIsNotEditedWhileItsOwnerWorksOnIt(t *testing.T) {
	for name, c := range map[string]struct {
		job       libvirt.DomainJobType
		redefined bool
		err       string
	}{
		"nothing happens":        {libvirt.DOMAIN_JOB_NONE, false, "<nil>"},
		"a deletion may run":     {libvirt.DOMAIN_JOB_UNBOUNDED, false, "running a job"},
		"the owner redefines it": {libvirt.DOMAIN_JOB_NONE, true, "concurrently"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newRestoreBed(t)
			useSnapshotDir(t, t.TempDir())
			b.snapshotOf("a", b.from.XML)
			err := editSnapshot(domainWithJob{b.domain(), c.job}, b.snapshotNamed("a"), func(s *etree.Element) bool {
				if c.redefined {
					b.snapshotOf("a", "<description>the owner's</description>"+b.from.XML)
				}
				return describeSnapshot(s)
			})
			if got := b.snapshots(); !strings.Contains(fmt.Sprint(err), c.err) || strings.Contains(got, "edited") != (err == nil) {
				t.Errorf("got %v and %s, want %s", err, got, c.err)
			}
		})
	}
}

func useSnapshotDir(t *testing.T, dir string) {
	usual := snapshotDir
	snapshotDir = dir
	t.Cleanup(func() { snapshotDir = usual })
}

// defineAsItIs defines a guest as virsh does, with hamgr's additions.
func (b *restoreBed) defineAsItIs(xml string) {
	check.Must(b, b.host.WithConnection(b.Context(), "define", func(c *libvirt.Connect) error { return virt.DefineXML(c, xml) }))
}

func (b *restoreBed) domain() *libvirt.Domain {
	d, err := virt.Query(b.Context(), b.host, "look up", func(c *libvirt.Connect) (*libvirt.Domain, error) {
		return c.LookupDomainByName(b.from.Name)
	})
	check.Must(b, err)
	b.Cleanup(func() { d.Free() })
	return d
}

func (b *restoreBed) snapshotNamed(name string) *libvirt.DomainSnapshot {
	s, err := b.domain().SnapshotLookupByName(name, 0)
	check.Must(b, err)
	b.Cleanup(func() { s.Free() })
	return s
}

// snapshotOf adds a snapshot of a guest that was off, and had the given definition.
func (b *restoreBed) snapshotOf(name, definition string) {
	b.snapshot("<name>" + name + "</name><state>shutoff</state><creationTime>1</creationTime>" + definition)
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

func TestSnapshotsAreFlushedWithTheDefinition(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	check.Must(t, errors.Join(err, os.MkdirAll(dir+"/snapshot/web1", 0o700), os.Mkdir(dir+"/qemu", 0o700)))
	useSnapshotDir(t, dir+"/snapshot")
	defer func(before string) { virt.DefinitionDir = before }(virt.DefinitionDir)
	virt.DefinitionDir = dir + "/qemu"

	all := []string{"qemu", "snapshot/web1", "snapshot"}
	for _, failing := range append(all, "") {
		var flushed []string
		check.Must(t, inject.Files(dir, func(c inject.Call) unix.Errno {
			if c.Name != "flush" {
				return 0
			}
			flushed = append(flushed, c.Path)
			return map[string]unix.Errno{failing: unix.EIO}[c.Path]
		}, func() { err = FlushSnapshots("web1") }))
		if !slices.Equal(flushed, all) || errors.Is(err, unix.EIO) != (failing != "") {
			t.Errorf("with a failure of %q: got %v after flushing %q, want %q", failing, err, flushed, all)
		}
	}
	if err := FlushSnapshots("db1"); err != nil {
		t.Errorf("got %v for a guest without snapshots", err)
	}
}
