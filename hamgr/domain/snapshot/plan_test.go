package snapshot

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
)

const (
	cdXML       = "<disk type='file' device='cdrom'><source file='DIR/setup.iso'/><target dev='hdc'/></disk>"
	emptyCDXML  = "<disk type='file' device='cdrom'><target dev='hdd'/></disk>"
	readOnlyXML = "<disk type='file'><source file='DIR/setup.iso'/><target dev='vdc'/><readonly/></disk>"
	vdbSource   = "type='file'><driver type='qcow2'/><source file='DIR/vdb.img'/>"
)

// Edits of guestXML.
var (
	rawDisk     = []string{vdbSource, "type='file'><driver type='raw'/><source file='DIR/vdb.img'/>"}
	deviceDisk  = []string{vdbSource, "type='block'><driver type='qcow2'/><source dev='DIR/vdb.img'/>"}
	networkDisk = []string{vdbSource, "type='network'><driver type='qcow2'/><source protocol='rbd' name='pool/web'/>"}
	onCopies    = []string{"DIR/", "OWN/web/2/", ".img", ".raw", "qcow2", "raw"}
	onOverlays  = []string{"DIR/", "OWN/web/2/", "vda.img", storage.OwnOverlayName("vda"), "vdb.img", storage.OwnOverlayName("vdb")}
)

func uefi(variables string) []string {
	return []string{"</os>", "<loader readonly='yes' type='pflash'>DIR/vda.img</loader>" + variables + "</os>"}
}

func snapshotMode(mode string) []string {
	return []string{vdbSource, "snapshot='" + mode + "' " + vdbSource}
}

type planCase struct {
	xml     []string // edits of the definition that the guest has now
	guest   Guest
	prepare func(*bed)
	want    string // the kind of snapshot, or the beginning of the error's code and a part of its text, as "code: part"
}

func (b *bed) plan(action string, g Guest, edits ...string) (apiv1.GuestSnapshot, error) {
	g.Domain = result(guestxml.Parse(b.xml(edits...)))
	return Plan(b.Context(), b.host, g, apiv1.SnapshotChangeRequest{Action: action, Name: "s", Description: "about s"})
}

// testPlans also checks that a plan changes nothing.
func testPlans(t *testing.T, action string, cases map[string]planCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.put("setup.iso", "")
			if c.prepare != nil {
				c.prepare(b)
			}
			state := func() string { return fmt.Sprint(b.info().State, b.definition(), b.list(), b.files()) }
			before := state()
			s, err := b.plan(action, c.guest, c.xml...)
			if state() != before {
				t.Error("the plan has changed the guest")
			}

			if code, part, fails := strings.Cut(c.want, ": "); fails {
				b.wantError(err, part)
				if err != nil && apiv1.AsError(err).Code != code {
					t.Errorf("got %v with the code %s, want %s", err, apiv1.AsError(err).Code, code)
				}
				return
			}
			check.Must(t, err)
			got := map[bool]string{false: "internal", true: "external"}[s.External] + map[bool]string{true: " with memory"}[s.Memory]
			if got != c.want || s.Name != "s" || s.Description != "about s" {
				t.Errorf("got %+v, want s as %s", s, c.want)
			}
		})
	}
}

func withoutTool(b *bed) { b.Setenv("PATH", b.dir) }

func internal(b *bed) { b.take("s", false) }

func external(b *bed) { b.take("s", true) }

func all(steps ...func(*bed)) func(*bed) {
	return func(b *bed) {
		for _, step := range steps {
			step(b)
		}
	}
}

func removing(file string) func(*bed) {
	return func(b *bed) { check.Must(b, os.Remove(b.path(file))) }
}

func havingVersions(library, qemu uint32) func(*bed) {
	return func(b *bed) { b.library, b.qemu = library, qemu }
}

func defining(edits ...string) func(*bed) { return func(b *bed) { b.define(b.xml(edits...)) } }

// notCurrent leaves the guest without a current snapshot.
func notCurrent(name string) func(*bed) { return func(b *bed) { b.redefine(b.forget(name), 0) } }

// owning records the guest's images, and edits the second.
func owning(edit func(*image.Own)) func(*bed) {
	return func(b *bed) {
		b.recordOwn(func(o *image.Own) {
			if setAside(o); o.Target == "vdb" {
				edit(o)
			}
		})
	}
}

func setAsideAsIs(b *bed) { b.recordOwn(setAside) }

var (
	running = Guest{Running: true}
	away    = Guest{Running: true, Away: true}
)

func TestKindOfANewSnapshot(t *testing.T) {
	other := func(isExternal bool) func(*bed) { return func(b *bed) { b.take("other", isExternal) } }
	testPlans(t, apiv1.SnapshotCreate, map[string]planCase{
		"running":                   {guest: running, want: "internal with memory"},
		"off":                       {want: "internal"},
		"after an internal one":     {prepare: other(false), want: "internal"},
		"after an external one":     {prepare: other(true), want: "external"},
		"qcow2 on a device":         {xml: deviceDisk, want: "internal"},
		"a read-only disk":          {xml: with(readOnlyXML), want: "internal"},
		"an old libvirt":            {prepare: havingVersions(8_000_000, 6_000_000), want: "internal"},
		"qcow2 variables":           {xml: uefi("<nvram format='qcow2'>DIR/variables</nvram>"), want: "internal"},
		"the owner wants internal":  {xml: snapshotMode("internal"), want: "internal"},
		"the owner wants external":  {xml: snapshotMode("external"), want: "external"},
		"a raw disk":                {xml: rawDisk, guest: running, want: "external"},
		"a disk without a format":   {xml: []string{"<driver type='qcow2'/>", ""}, want: "external"},
		"raw variables":             {xml: uefi("<nvram>DIR/variables</nvram>"), guest: running, want: "external"},
		"unsavable memory":          {guest: Guest{Running: true, Unsavable: true}, want: "external"},
		"raw, with CD drives":       {xml: append(with(cdXML+emptyCDXML), rawDisk...), want: "external"},
		"raw, libvirt 9.9":          {xml: rawDisk, prepare: havingVersions(9_009_000, 8_000_000), want: "external"},
		"raw, QEMU 11":              {xml: rawDisk, prepare: havingVersions(11_003_000, 11_001_000), want: "external"},
		"raw, an unused internal":   {xml: rawDisk, prepare: all(other(false), notCurrent("other")), want: "external"},
		"away from qcow2 images":    {xml: onCopies, guest: away, prepare: setAsideAsIs, want: "internal with memory"},
		"away from a raw image":     {xml: onCopies, guest: away, prepare: owning(func(o *image.Own) { o.Format = "raw" }), want: "external"},
		"away, on another's images": {xml: []string{"DIR/", "/elsewhere/"}, guest: away, prepare: setAsideAsIs, want: "internal with memory"},
		"at home on overlays":       {xml: onOverlays, guest: running, prepare: setAsideAsIs, want: "internal with memory"},
	})
}

func TestRefusalsOfANewSnapshot(t *testing.T) {
	const noFile, noImage = "refused: disk vdb is a device or a volume", "refused: disk vdb of NAME is hamgr's copy"
	testPlans(t, apiv1.SnapshotCreate, map[string]planCase{
		"the name is taken": {prepare: internal, want: "conflict: NAME already has a snapshot s"},
		"the name is taken in one image": {
			prepare: func(b *bed) { b.tool("qemu-img", "snapshot", "-c", "s", "vdb.img") },
			want:    "conflict: DIR/vdb.img already has a snapshot s, which libvirt does not list",
		},
		"an unreadable image":   {prepare: removing("vdb.img"), want: "failed: list the snapshots in DIR/vdb.img"},
		"an unreadable record":  {prepare: func(b *bed) { b.breakRecords("own") }, want: "failed: read the record"},
		"no qemu-img, internal": {guest: running, prepare: withoutTool, want: "refused: need qemu-img"},
		"no qemu-img, external": {guest: running, xml: rawDisk, prepare: withoutTool, want: "refused: need qemu-img"},
		"no disk":               {xml: []string{vdaXML + vdbXML, cdXML}, want: "refused: has no writable disk"},

		"at home on copies":               {xml: onCopies, prepare: setAsideAsIs, want: "refused: disk vda of NAME is hamgr's copy"},
		"away on overlays, from no image": {xml: onOverlays, guest: away, want: "refused: disk vda of NAME is hamgr's copy"},
		"away from no image":              {guest: away, prepare: owning(func(o *image.Own) { o.Retired = true }), want: noImage},
		"away from an unfit image":        {guest: away, prepare: owning(func(o *image.Own) { o.Unfit = "encrypted" }), want: noImage},
		"away from a raw device":          {guest: away, prepare: owning(func(o *image.Own) { o.Format, o.Block = "raw", true }), want: noFile},
		"away from a pool's raw image":    {guest: away, prepare: owning(func(o *image.Own) { o.Format, o.Source = "raw", "pool/vdb" }), want: noFile},

		"away from a deleted image": {
			guest: away, prepare: all(setAsideAsIs, removing("vdb.img.hamgr-base")), want: "refused: cannot return to the image of disk vdb",
		},
		"a raw device":     {xml: []string{vdbSource, "type='block'><source dev='DIR/vdb.img'/>"}, want: noFile},
		"a network disk":   {xml: networkDisk, want: noFile},
		"an excluded disk": {xml: snapshotMode("no"), want: "refused: would also replace vdb"},
		"a read-only disk": {xml: append(with(readOnlyXML), rawDisk...), want: "refused: would also replace vdc"},
		"an old libvirt": {
			xml: rawDisk, prepare: havingVersions(9_008_000, 8_000_000),
			want: "refused: because disk vdb cannot hold one, but libvirt can revert that only since version 9.9",
		},
		"a mixture of kinds": {
			xml: rawDisk, prepare: func(b *bed) { b.take("other", false) },
			want: "refused: cannot combine that with its internal snapshot other",
		},
	})
}

func TestRefusalOfAnExternalSnapshotNamesTheAlternative(t *testing.T) {
	_, err := newBed(t).plan(apiv1.SnapshotCreate, running, networkDisk...)
	if failure, ok := errors.AsType[*apiv1.Error](err); !ok || !strings.Contains(failure.Advice, "hamgr backup") {
		t.Errorf("got %#v, want the advice to use hamgr backup", err)
	}
}

func TestPlanOfADeletion(t *testing.T) {
	taking := func(isExternal bool, names ...string) func(*bed) {
		return func(b *bed) {
			for _, name := range names {
				b.take(name, isExternal)
			}
		}
	}
	back := func(b *bed) { b.redefine(b.metadata("s"), libvirt.DOMAIN_SNAPSHOT_CREATE_CURRENT) }
	const branch = "refused: snapshots that NAME does not descend from lie on it"
	testPlans(t, apiv1.SnapshotDelete, map[string]planCase{
		"in the middle of a chain": {prepare: taking(true, "first", "s", "child", "grandchild"), want: "external"},
		"after a revert to it":     {prepare: all(taking(true, "first", "s", "child"), back), want: branch},
		"two branches":             {prepare: all(taking(true, "s", "left"), back, taking(true, "right")), want: branch},
		"two internal branches":    {prepare: all(taking(false, "s", "left"), back, taking(false, "right")), want: "internal"},

		"off":                  {prepare: external, want: "external"},
		"off, no qemu-img":     {prepare: all(internal, withoutTool), want: "refused: need qemu-img"},
		"running, no qemu-img": {guest: running, prepare: all(internal, withoutTool), want: "internal"},
		"another name":         {prepare: func(b *bed) { b.take("t", false) }, want: `not-found: NAME has no snapshot "s"`},
	})
}

var (
	withMemory     = all((*bed).start, internal)
	withMemoryFile = all((*bed).start, func(b *bed) { b.takeWithMemoryFile("s") })
	missingCD      = with(strings.Replace(cdXML, "setup", "missing", 1))
)

func nextDefinition(edits ...string) func(*bed) {
	return func(b *bed) { b.setNextDefinition("s", edits...) }
}

// describedAs replaces the guest's definition in the snapshot.
func describedAs(edits ...string) func(*bed) {
	return func(b *bed) {
		s := b.metadata("s")
		guestxml.Put(s.Element, "domain", result(guestxml.ReadTree(b.xml(edits...))).Element)
		b.redefine(s, 0)
	}
}

func TestPlanOfARevert(t *testing.T) {
	testPlans(t, apiv1.SnapshotRevert, map[string]planCase{
		"internal":                     {prepare: internal, want: "internal"},
		"internal, not current":        {prepare: all(internal, notCurrent("s")), want: "internal"},
		"internal, an old libvirt":     {prepare: all(withMemory, havingVersions(8_000_000, 6_000_000)), want: "internal with memory"},
		"internal, away":               {xml: onCopies, guest: away, prepare: all(internal, setAsideAsIs), want: "internal"},
		"external":                     {prepare: external, want: "external"},
		"external, with a CD":          {prepare: all(defining(with(cdXML)...), external), want: "external"},
		"a disk has been detached":     {xml: []string{vdbXML, ""}, prepare: external, want: "external"},
		"a memory file":                {prepare: withMemoryFile, want: "external with memory"},
		"a memory file, libvirt 12.1":  {prepare: all(withMemoryFile, havingVersions(12_001_000, 11_000_000)), want: "external with memory"},
		"a memory file, an empty CD":   {prepare: all(defining(with(emptyCDXML)...), withMemoryFile), want: "external with memory"},
		"only a boot needs the CD":     {prepare: all(withMemory, nextDefinition(missingCD...)), want: "internal with memory"},
		"only the memory needs the CD": {prepare: all(defining(missingCD...), internal, nextDefinition()), want: "internal"},
	})
}

func TestRefusalsOfARevert(t *testing.T) {
	onTemplate := func(b *bed) {
		b.put("template", emptyImage)
		b.addOverlay("vdb.img", "template")
	}
	cases := map[string]planCase{
		"no such snapshot": {want: `not-found: NAME has no snapshot "s"`},
		"no qemu-img":      {guest: running, prepare: all(withMemory, withoutTool), want: "refused: need qemu-img"},
		"partly deleted": {
			prepare: all(external, func(b *bed) { b.editMetadata("s", "about s", "about s"+deletionMark) }),
			want:    "refused: NAME cannot be reverted to s: it is partly deleted",
		},
		"no current snapshot": {prepare: all(external, notCurrent("s")), want: "refused: has no current snapshot"},
		"an old libvirt":      {prepare: all(external, havingVersions(9_008_000, 8_000_000)), want: "refused: since version 9.9"},
		"it was on a device":  {prepare: all(external, describedAs(deviceDisk...)), want: "refused: disk vdb is a device"},
		"a network disk":      {prepare: all(internal, describedAs(networkDisk...)), want: "refused: is on the network"},

		"a memory file, QEMU 11": {prepare: all(withMemoryFile, havingVersions(12_000_000, 11_000_000)), want: "refused: since version 12.1"},
		"a memory file, a CD":    {prepare: all(defining(with(cdXML)...), withMemoryFile), want: "refused: would also replace hdc"},
		"no memory file":         {prepare: all(withMemoryFile, removing("memory")), want: "refused: DIR/memory does not exist"},

		"no CD for the boot": {prepare: all(internal, nextDefinition(missingCD...)), want: "refused: DIR/missing.iso does not exist"},
		"no CD for the memory": {
			prepare: all(defining(missingCD...), withMemory, nextDefinition()), want: "refused: DIR/missing.iso does not exist",
		},
		"no network": {
			prepare: all(defining(with("<interface type='network'><source network='gone'/></interface>")...), internal),
			want:    "refused: libvirt has no network gone",
		},
		"an unknown bridge": {
			prepare: all(defining(with("<interface type='bridge'><source bridge='"+strings.Repeat("b", 200)+"'/></interface>")...), internal),
			want:    "failed: check whether NAME can be reverted",
		},
		"no template": {prepare: all(onTemplate, internal, removing("template")), want: "refused: DIR/template does not exist"},
		"a retired image, which keeps its other name": {
			prepare: all(internal, owning(func(o *image.Own) { o.Retired = true })), want: "refused: DIR/vdb.img does not exist",
		},
		"later external snapshots": {
			xml: []string{".img", ".later"}, prepare: all(internal, func(b *bed) { b.take("later", true) }),
			want: "refused: would damage the later external snapshots",
		},
		"an unreadable image": {prepare: all(internal, func(b *bed) { b.put("vdb.img", "") }), want: "failed: EOF"},
		"an unreadable record": {
			prepare: all(external, func(b *bed) { b.before["versions"] = func() error { return b.breakRecords("own") } }),
			want:    "failed: read the record",
		},
	}
	for _, target := range targets {
		file := target + ".img"
		missing := "refused: DIR/" + file + " does not exist"
		cases["internal, no "+file] = planCase{prepare: all(internal, removing(file)), want: missing}
		cases["external, no "+file] = planCase{prepare: all(external, removing(file)), want: missing}
		cases[file+" has been replaced"] = planCase{
			prepare: all(internal, func(b *bed) { b.put(file, emptyImage) }), want: "refused: DIR/" + file + " does not contain it",
		}
	}
	testPlans(t, apiv1.SnapshotRevert, cases)
}

func TestSnapshotWithoutADefinitionIsRefused(t *testing.T) {
	s, err := parse("<domainsnapshot><name>s</name></domainsnapshot>") // Only very old versions of libvirt wrote that.
	check.Must(t, err)
	if why, err := new(planner).whyNoRevert(t.Context(), s); !strings.Contains(why, "no definition") || err != nil {
		t.Errorf("got %q and %v, want a refusal", why, err)
	}
}

func TestPlanAllowsNothingThatItCouldNotCheck(t *testing.T) {
	for name, c := range map[string]struct {
		action  string
		prepare func(*bed)
	}{
		"create":            {apiv1.SnapshotCreate, func(b *bed) { b.take("other", true) }},
		"internal revert":   {apiv1.SnapshotRevert, internal},
		"revert with files": {apiv1.SnapshotRevert, withMemoryFile},
	} {
		t.Run(name, func(t *testing.T) {
			failEachCall(t, func(t *testing.T) (*bed, func() error) {
				b := newBed(t)
				c.prepare(b)
				return b, func() error {
					_, err := b.plan(c.action, running)
					return err
				}
			}, nil)
		})
	}
}

func TestVersions(t *testing.T) {
	ask := versions
	b := newBed(t)
	library, qemu, err := ask(t.Context(), b.host)
	if library != result(b.conn.GetLibVersion()) || qemu != result(b.conn.GetVersion()) || err != nil {
		t.Errorf("got %d, %d and %v, want the versions of libvirt and its driver", library, qemu, err)
	}
	check.Must(t, b.host.Close())
	if _, _, err := ask(t.Context(), b.host); !errors.Is(err, virt.ErrClosed) {
		t.Errorf("got %v without a connection", err)
	}
}
