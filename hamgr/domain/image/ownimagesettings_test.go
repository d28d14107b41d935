package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
)

func settingsTree(t *testing.T, text string) guestxml.Tree {
	t.Helper()
	tree, err := guestxml.ReadTree(text)
	must(t, err)
	return tree
}

func TestSettingsAreRecordedOnlyForImagesInUse(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*Own)
		recorded bool
	}{
		"in use":    {func(*Own) {}, true},
		"set aside": {func(o *Own) { o.IsAside = true }, false},
		"retired":   {func(o *Own) { o.Retired = true }, false},
	} {
		t.Run(name, func(t *testing.T) {
			g := leftFile(t)
			g.changeOwn(c.change)
			must(t, RecordSettings(t.Context(), g.h, "mover", g.uuid))
			if r, err := LoadOwn(g.h, g.uuid); err != nil || strings.Contains(r.Images[0].Settings, g.path) != c.recorded {
				t.Errorf("got %+v and %v, want settings: %t", r, err, c.recorded)
			}
		})
	}
}

func TestSettingsNeedLibvirtOnlyForAGuestWithImages(t *testing.T) {
	g := leftFile(t)
	closed := withoutLibvirt(t, g.h)
	must(t, RecordSettings(t.Context(), closed, "other", uuid.New().String()))
	wantError(t, RecordSettings(t.Context(), closed, "mover", g.uuid), virt.ErrClosed.Error())
}

func TestSettingsThatAreNotFoundStay(t *testing.T) {
	check.NeedRoot(t)
	dir := t.TempDir()
	t.Chdir(dir)
	owned, plain := writeImage(t, dir+"/owned"), writeImage(t, dir+"/plain")
	must(t, unix.Setxattr(owned, ownerAttribute, []byte("+1:+2"), 0))
	defined := settingsTree(t, "<domain><devices>"+fileDisk("vda", plain)+fileDisk("vdb", owned)+"</devices></domain>")
	settings := func(path string) string { return `<disk><source file="` + path + `"/></disk>` }

	for name, c := range map[string]struct {
		o               Own
		settings, owner string
	}{
		"both are found":       {Own{Target: "vdb", Path: owned}, settings(owned), "+1:+2"},
		"no owner is known":    {Own{Target: "vda", Path: plain}, settings(plain), "old"},
		"another image":        {Own{Target: "vda", Path: owned}, "old", "+1:+2"},
		"the disk is detached": {Own{Target: "vdc", Path: owned}, "old", "+1:+2"},
		"a device":             {Own{Target: "vdc", Path: owned, Block: true}, "old", "old"},
		"on the network":       {Own{Target: "vdc", Path: "owned"}, "old", "old"},
	} {
		c.o.Settings, c.o.Owner = "old", "old"
		if c.o.recordSettings(t.Context(), defined); c.o.Settings != c.settings || c.o.Owner != c.owner {
			t.Errorf("%s: got %s and %s, want %s and %s", name, c.o.Settings, c.o.Owner, c.settings, c.owner)
		}
	}
}

func TestSourceOfAReturnedDisk(t *testing.T) {
	const owners = `<disk><source file="/a" startupPolicy="optional"><seclabel model="dac"/></source></disk>`
	for _, c := range []struct {
		o                  Own
		name, kind, source string
	}{
		{Own{}, "/a", "file", `<source file="/a"><seclabel model="selinux"/></source>`},
		{Own{Block: true}, "/a", "block", `<source dev="/a"><seclabel model="selinux"/></source>`},
		{Own{}, "vms/a", "volume", `<source pool="vms" volume="a"><seclabel model="selinux"/></source>`},
		{Own{Block: true}, "vms/a", "volume", `<source pool="vms" volume="a"><seclabel model="selinux"/></source>`},
		{Own{Settings: owners}, "/b", "file", `<source startupPolicy="optional" file="/b"><seclabel model="dac"/></source>`},
	} {
		disk := settingsTree(t, `<disk><driver type="qcow2"/><source file="/overlay"><seclabel model="selinux"/></source><backingStore/></disk>`)
		c.o.attach(t.Context(), disk.Element, c.name, "raw")
		if want := `<disk type="` + c.kind + `"><driver type="raw"/>` + c.source + `</disk>`; disk.String() != want {
			t.Errorf("got %s, want %s", disk, want)
		}
	}
}

func TestTemplatesOfAReturnedDisk(t *testing.T) {
	dir := t.TempDir()
	template := writeImage(t, dir+"/template")
	header := qcow2.Header{BackingFile: template, BackingFormat: "raw"}
	must(t, os.WriteFile(dir+"/clone", append(header.Bytes(), make([]byte, 512)...), 0o600))
	must(t, os.WriteFile(dir+"/flat", append(qcow2.Header{}.Bytes(), make([]byte, 512)...), 0o600))
	listed := `<backingStore><source file="` + template + `"/></backingStore>`

	for name, c := range map[string]struct{ image, aside, owners, want string }{
		"the owner lists them":        {image: "/clone", owners: listed, want: template},
		"it keeps its set-aside name": {image: "/missing", aside: dir + "/clone", owners: listed, want: template},
		"libvirt finds them":          {image: "/clone"},
		"the owner lists none":        {image: "/clone", owners: "<backingStore/>"},
		"it has been flattened":       {image: "/flat", owners: listed},
		"it cannot be examined":       {image: "/missing", owners: listed},
	} {
		o := Own{Target: "vda", Path: dir + c.image, Aside: c.aside}
		o.recordSettings(t.Context(), settingsTree(t,
			`<domain><devices><disk><source file="`+o.Path+`"/>`+c.owners+`<target dev="vda"/></disk></devices></domain>`))
		disk := settingsTree(t, `<disk><source file="/overlay"/><backingStore><source file="/base"/></backingStore></disk>`)
		o.attach(t.Context(), disk.Element, o.Path, "qcow2")
		if got := nameOf(disk.FindElement("backingStore/source").NotNil()); got != c.want {
			t.Errorf("%s: got %s, want the template %q", name, disk, c.want)
		}
	}
}

func TestTemplatesAreListedAfterAStall(t *testing.T) {
	dir := t.TempDir()
	clone, template := dir+"/clone", writeImage(t, dir+"/template")
	header := qcow2.Header{BackingFile: template, BackingFormat: "raw"}
	must(t, os.WriteFile(clone, append(header.Bytes(), make([]byte, 512)...), 0o600))
	o := Own{Path: clone, Settings: `<disk><backingStore><source file="` + template + `"/></backingStore></disk>`}

	for _, stalled := range []string{clone, "the template of " + clone, template} {
		synctest.Test(t, func(t *testing.T) {
			const stall = 3 * storageid.Patience
			_, _ = storageid.Call(t.Context(), stalled, func() (int, error) { time.Sleep(stall); return 0, nil })
			if got := nameOf(o.templates(t.Context(), "qcow2").NotNil().SelectElement("source").NotNil()); got != template {
				t.Errorf("%s stalls: got the template %q, want %q", stalled, got, template)
			}
			time.Sleep(stall)
		})
	}
}

func TestDriverOfAReturnedDisk(t *testing.T) {
	const tuned = `copy_on_read="on" discard_no_unref="on"><metadata_cache/>`
	for name, c := range map[string]struct{ owners, away, want string }{
		"the defaults":              {`>`, `cache="none" discard="unmap">`, `>`},
		"write-through":             {`cache="writethrough">`, `cache="directsync">`, `cache="writethrough">`},
		"no direct I/O while away":  {`cache="none" io="native">`, `cache="writeback">`, `cache="none" io="native">`},
		"native I/O needs no cache": {`cache="writeback">`, `cache="none" io="native">`, `cache="writeback">`},
		"settings for the image":    {tuned, `>`, tuned},
		"an edited cache":           {`cache="writethrough">`, `cache="none" io="native">`, `cache="none" io="native">`},
		"an edited I/O mode":        {`cache="none" io="native">`, `cache="none" io="threads">`, `cache="none" io="threads">`},
		"edited discards":           {`discard="unmap">`, `discard="ignore">`, `discard="ignore">`},
	} {
		disk := func(driver string) string {
			return `<disk type="file"><driver type="raw" ` + driver + `</driver><source file="/a"/></disk>`
		}
		got := settingsTree(t, disk(c.away))
		Own{Settings: disk(c.owners)}.attach(t.Context(), got.Element, "/a", "raw")
		if want := settingsTree(t, disk(c.want)); got.String() != want.String() {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestPoolIsRefreshedToFindALentVolume(t *testing.T) {
	realRefresh := refreshPool
	for name, c := range map[string]struct {
		source, dir      string
		listed, appears  bool // before and after a refresh
		stopped, isFound bool
		refreshes        int
	}{
		"it is listed":           {source: "vms/web", dir: "/vms", listed: true, isFound: true},
		"a refresh finds it":     {source: "vms/web", dir: "/vms", appears: true, isFound: true, refreshes: 1},
		"it stays missing":       {source: "vms/web", dir: "/vms", refreshes: 1},
		"the pool has moved":     {source: "vms/web", dir: "/other", listed: true, refreshes: 1},
		"the pool is stopped":    {source: "vms/web", dir: "/vms", listed: true, stopped: true, refreshes: 1},
		"the owner names a path": {source: "/link", dir: "/vms", listed: true},
	} {
		t.Run(name, func(t *testing.T) {
			h, refreshes := moveHost(t), 0
			pool := startPool(t, h, `<pool type='dir'><name>vms</name><target><path>`+c.dir+`</path></target></pool>`)
			list := func() {
				v, err := pool.StorageVolCreateXML(`<volume><name>web</name><capacity>1</capacity></volume>`, 0)
				must(t, err)
				v.Free()
			}
			if c.listed {
				list()
			}
			if c.stopped {
				must(t, pool.Destroy())
			}
			replaceForTest(t, &keepsVolumesSince, 0)
			replaceForTest(t, &refreshPool, func(ctx context.Context, h *virt.Host, name string) error {
				if refreshes++; c.appears { // The test driver does not look at files.
					list()
				}
				err := realRefresh(ctx, h, name)
				if (err != nil) != c.stopped {
					t.Errorf("got %v from the refresh, want an error only for a stopped pool", err)
				}
				return err
			})

			base, want := settingsTree(t, `<backingStore><source file="/vms/web"/></backingStore>`), `<source file="/vms/web"/>`
			o := Own{Path: "/vms/web", Source: c.source, Settings: `<disk><source startupPolicy="optional"/></disk>`}
			definedBase{o, base.SelectElement("source")}.useOwnersVolume(t.Context(), h)
			if c.isFound {
				want = `<source pool="vms" volume="web"/>`
			}
			if !strings.Contains(base.String(), want) || refreshes != c.refreshes {
				t.Errorf("got %s after %d refreshes, want %s after %d", base, refreshes, want, c.refreshes)
			}
		})
	}
}

// libvirt has no attribute on these files, as on NFS.
func TestOwnerOfAnImageWithoutTheAttribute(t *testing.T) {
	check.NeedRoot(t)
	for name, c := range map[string]struct {
		owner string
		inUse bool
		uid   uint32
		err   string
	}{
		"the guest is off":  {owner: "+1:+2", uid: 1},
		"QEMU needs it":     {owner: "+1:+2", inUse: true, uid: 64055, err: "record the owner"},
		"no owner is known": {uid: 64055},
	} {
		t.Run(name, func(t *testing.T) {
			path := writeImage(t, realTempDir(t)+"/web.img")
			f, err := os.Open(path)
			must(t, errors.Join(err, os.Chown(path, 64055, 64055)))
			if c.inUse {
				must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}))
			}
			wantError(t, Own{Owner: c.owner}.restoreOwner(t.Context(), path), c.err)

			var st unix.Stat_t
			if must(t, errors.Join(f.Close(), unix.Stat(path, &st))); st.Uid != c.uid {
				t.Errorf("got the owner %d, want %d", st.Uid, c.uid)
			}
			descriptors, _ := filepath.Glob("/proc/self/fd/*")
			for _, fd := range descriptors {
				if target, _ := os.Readlink(fd); target == path {
					t.Error("the image is still open")
				}
			}
		})
	}
	if err := (Own{Owner: "+1:+2"}).restoreOwner(t.Context(), t.TempDir()+"/gone"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v for a missing image, want that as the cause", err)
	}
}

// secondNamed is a guest that is off, and whose image has kept its set-aside name after a merge.
type secondNamed struct {
	leftGuest
	names *strings.Replacer // of PATH, ASIDE and LINK
}

func newSecondNamed(t *testing.T) secondNamed {
	g := asideFile(t)
	o, err := GiveBack(t.Context(), g.h, g.uuid, "vda", true)
	must(t, err)
	return secondNamed{g, strings.NewReplacer("PATH", g.path, "ASIDE", o.Aside, "LINK", o.Aside+"-2")}
}

// defineOn gives the guest an image. For "", it removes the disk.
func (g secondNamed) defineOn(name string) {
	text, tree, err := g.h.ReadDefinition(g.Context(), "mover")
	must(g.T, err)
	if disk := diskIn(tree, "vda"); name == "" {
		disk.Remove()
	} else {
		setPath(disk.SelectElement("source"), g.names.Replace(name), false)
	}
	must(g.T, g.h.Redefine(g.Context(), "mover", text, tree.String()))
}

func (g secondNamed) runOn(name string) {
	g.defineOn(name)
	must(g.T, g.domain.Create())
}

func (g secondNamed) takeSnapshot() {
	s, err := g.domain.CreateSnapshotXML("<domainsnapshot><name>"+uuid.New().String()+"</name></domainsnapshot>", 0)
	must(g.T, err)
	g.Cleanup(func() { must(g.T, errors.Join(s.Delete(0), s.Free())) })
}

func (g secondNamed) align(ctx context.Context) (Own, error) {
	o := g.own()
	err := (&ownEdit{host: g.h, uuid: g.uuid}).alignNames(ctx, &o, o.Aside)
	return o, err
}

func TestDefinitionKeepsASetAsideNameOnlyWhileThatIsNeeded(t *testing.T) {
	runOn := func(name string) func(secondNamed) { return func(g secondNamed) { g.runOn(name) } }
	snapshotOn := func(name string) func(secondNamed) {
		return func(g secondNamed) {
			g.defineOn(name)
			g.takeSnapshot()
		}
	}
	save := func(g secondNamed) {
		g.runOn("ASIDE")
		must(g.T, g.domain.ManagedSave(0))
		g.Cleanup(func() { must(g.T, g.domain.ManagedSaveRemove(0)) })
	}
	for name, c := range map[string]struct {
		prepare       func(secondNamed)
		defined, want string
		renamed       bool
		err           string
	}{
		"it runs on the set-aside name": {prepare: runOn("ASIDE"), defined: "PATH", want: "ASIDE"},
		"it runs on a link":             {prepare: runOn("LINK"), defined: "PATH", want: "LINK"},
		"it runs on another image":      {prepare: runOn("/other"), defined: "ASIDE", want: "ASIDE"},
		"it will get another image":     {prepare: runOn("ASIDE"), defined: "/other", want: "/other"},
		"it will lose the disk":         {prepare: runOn("ASIDE")},
		"it is off":                     {defined: "ASIDE", want: "PATH", renamed: true},
		"it has another image":          {defined: "/other", want: "/other"},
		"it has saved memory":           {prepare: save, defined: "ASIDE", want: "ASIDE"},
		"a snapshot has the name":       {prepare: snapshotOn("ASIDE"), defined: "ASIDE", want: "ASIDE"},
		"a snapshot has another image":  {prepare: snapshotOn("/other"), defined: "ASIDE", want: "PATH", renamed: true},
		"a snapshot has the link":       {prepare: snapshotOn("LINK"), defined: "LINK", want: "PATH", renamed: true},
		"the owner's name is taken":     {prepare: secondNamed.restoreBackup, defined: "ASIDE", want: "ASIDE"},
		"the image is gone": {
			prepare: func(g secondNamed) { must(g.T, os.Remove(g.own().Aside)) }, defined: "ASIDE", want: "ASIDE", err: "web.img",
		},
		"libvirt refuses the change": {
			prepare: func(g secondNamed) {
				g.changeOwn(func(o *Own) { o.Settings = `<disk><source startupPolicy="never"/></disk>` })
			},
			defined: "ASIDE", want: "ASIDE", renamed: true, err: "libvirt rejected",
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newSecondNamed(t)
			g.changeOwn(func(o *Own) { o.Link = g.names.Replace("LINK") })
			if c.prepare != nil {
				c.prepare(g)
			}
			g.defineOn(c.defined)

			o, err := g.align(t.Context())
			wantError(t, err, c.err)
			now, err := lookUpGuest(t.Context(), g.h, g.uuid)
			must(t, err)
			data, _ := os.ReadFile(g.path)
			if want := g.names.Replace(c.want); now.next["vda"] != want || (string(data) == "data") != c.renamed || (o.Aside == "") != c.renamed {
				t.Errorf("got %+v, %q under the owner's name and %+v, want %s, and a rename: %t", now, data, o, want, c.renamed)
			}
		})
	}
}

func TestRecordOfTheNewestImageFollowsItsName(t *testing.T) {
	for recorded, want := range map[string]string{"ASIDE": "PATH", "/newer": "/newer"} {
		t.Run(want, func(t *testing.T) {
			g := newSecondNamed(t)
			g.defineOn("ASIDE")
			file := recordPath(g.h, "mover")
			must(t, (&diskRecord{Disks: map[string]Image{"vda": {Path: g.names.Replace(recorded), Format: "raw"}}}).save(file))
			_, err := g.align(t.Context())
			r, unread := loadRecord(file)
			must(t, cmp.Or(err, unread))
			if want := (Image{Path: g.names.Replace(want), Format: "raw"}); r.Disks["vda"] != want {
				t.Errorf("got %+v, want %+v", r.Disks["vda"], want)
			}
		})
	}
}

func TestNamesOfAGuestWhoseQEMUHangs(t *testing.T) {
	g := newSecondNamed(t)
	g.runOn("ASIDE")
	must(t, g.h.WithDomain(t.Context(), "mover", "hang in", func(*libvirt.Domain) error {
		if _, err := g.align(t.Context()); err != nil {
			return fmt.Errorf("definitions that agree need no request that waits for QEMU: %w", err)
		}
		return nil
	}))

	g.defineOn("PATH")
	must(t, g.h.WithDomain(t.Context(), "mover", "hang in", func(*libvirt.Domain) error {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := g.align(ctx); err == nil {
			return errors.New("got no error for a definition that cannot be read")
		}
		return nil
	}))
}

func TestGuestIsUnknownOnlyIfLibvirtSaysSo(t *testing.T) {
	g := newSecondNamed(t)
	g.takeSnapshot()
	h := moveHost(t)
	c, err := virt.Query(t.Context(), h, "keep the connection", func(c *libvirt.Connect) (*libvirt.Connect, error) { return c, c.Ref() })
	must(t, err)
	for id, want := range map[string]string{g.uuid: "mover", uuid.New().String(): ""} {
		if got, err := lookUpGuest(t.Context(), h, id); got.name != want || err != nil {
			t.Errorf("got %+v and %v, want the name %q", got, err, want)
		}
	}

	must(t, h.Close())
	_, err = lookUpGuest(t.Context(), h, g.uuid)
	wantError(t, err, virt.ErrClosed.Error())
	if references, err := c.Close(); references > 0 || err != nil {
		t.Errorf("got %d references to the connection (%v), want the guest and its snapshot to be freed", references, err)
	}
}
