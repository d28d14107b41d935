package image

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestStoppedGuestAdoptsACopy(t *testing.T) {
	const old, moved = "/old.raw", "/new.raw"
	type bed struct {
		*testing.T
		*standIn
		domain *libvirt.Domain
		move   apiv1.MovedDisk
	}
	damageRecord := func(b *bed) { makeUnreadable(b.T, recordPath(b.host, "mover")) }
	for name, c := range map[string]struct {
		change    func(*bed)
		err, disk string
	}{
		"success":              {func(*bed) {}, "", moved},
		"no libvirt":           {func(b *bed) { b.host = withoutLibvirt(b.T, b.host) }, virt.ErrClosed.Error(), old},
		"an unreadable record": {damageRecord, "is a directory", old},
		"a running guest":      {func(b *bed) { damageRecord(b); must(b.T, b.domain.Create()) }, ErrStarted.Error(), old},
		"a refused definition": {func(b *bed) { b.move.Format = "unheard-of" }, "unheard-of", old},
		"another image in use": {func(b *bed) { b.move.To = "/other.raw" }, ErrStarted.Error(), old},
		"a failed flush": {
			func(b *bed) { replaceForTest(b.T, &virt.DefinitionDir, writeImage(b.T, b.TempDir()+"/file")+"/qemu") },
			"not a directory", moved,
		},
		"a record that cannot be stored": {
			func(b *bed) { must(b.T, os.Symlink("missing/records", filepath.Dir(recordPath(b.host, "mover")))) }, "mkdir", moved,
		},
	} {
		t.Run(name, func(t *testing.T) {
			const driver = "<driver type='raw'/><source"
			d, s := guestAndStandIn(t, strings.Replace(fileDisk("vda", old), "<source", driver, 1)+fileDisk("vdb", "/b.raw"))
			h, b := s.host, &bed{t, s, d, apiv1.MovedDisk{To: moved, Format: "qcow2"}}
			c.change(b)
			wantError(t, s.adopt(t.Context(), fileSource(moved), b.move), c.err)

			_, tree, err := h.ReadDefinition(t.Context(), "mover")
			must(t, err)
			defined, err := tree.Domain()
			must(t, err)
			if got := FilesByTarget(defined); got["vda"] != c.disk || got["vdb"] != "/b.raw" {
				t.Errorf("got the disks %v, want %s and an unchanged vdb", got, c.disk)
			}
		})
	}
}

func TestNewImageInheritsNoSettingsOfTheOld(t *testing.T) {
	for before, want := range map[string]string{
		`<driver type="qcow2" cache="none" discard_no_unref="on"><metadata_cache/></driver><auth/><encryption/><backingStore/>`: `` +
			`<driver type="raw" cache="none"/>`,
		"": "",
	} {
		tree, err := guestxml.ReadTree(`<domain><devices><disk type="file"><source file="/a"/>` + before + `</disk></devices></domain>`)
		must(t, err)
		disk := tree.Devices("disk")[0]
		replaceImage(disk, &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: "/dev/b"}}, "raw")
		if got, want := guestxml.Text(disk), `<disk type="block"><source dev="/dev/b"/>`+want+`</disk>`; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestDiskOfAStandInBelongsToItsGuest(t *testing.T) {
	f := newFakeMove(t, "file")
	d := standInDisk{guestDisk: f, guest: domainFromXML(t, "")}
	if got, err := d.state(t.Context()); err != nil || got.domain != d.guest || got.source != f.now.source {
		t.Errorf("got %+v (%v), want the stand-in's disk in the guest's definition", got, err)
	}
	f.now = diskState{}
	if got, err := d.state(t.Context()); err != nil || got.domain != nil {
		t.Errorf("got %+v (%v) without a stand-in, want no domain", got, err)
	}
}

func TestMoveThatNeverBeganLeavesNothingToDelete(t *testing.T) {
	h := moveHost(t)
	startGuest(t, h, fileDisk("vda", "/a.raw"))
	err := RelocateOff(t.Context(), h, "mover", apiv1.MovedDisk{Target: "vda", To: t.TempDir() + "/new.raw"}, nil, nil)
	if !errors.Is(err, ErrStarted) || err.Error() != ErrStarted.Error() {
		t.Errorf("got %v, want only %v", err, ErrStarted)
	}
}

func TestPoolIsRefreshedAfterAMoveToAFile(t *testing.T) {
	h, ctx := moveHost(t), t.Context()
	pools := map[string]*libvirt.StoragePool{}
	for _, name := range []string{"live", "off", "volumes", "last"} {
		pools[name] = startPool(t, h, "<pool type='dir'><name>"+name+"</name><target><path>/"+name+"</path></target></pool>")
	}
	c, err := libvirt.NewConnect("test:///default")
	must(t, err)
	defer c.Close()
	refreshed := make(chan string, 16)
	id, err := c.StoragePoolEventRefreshRegister(nil, func(_ *libvirt.Connect, p *libvirt.StoragePool) {
		name, _ := p.GetName()
		refreshed <- name
	})
	must(t, err)
	defer func() { must(t, c.StoragePoolEventDeregister(id)) }()

	toFile := func(pool string) apiv1.MovedDisk {
		return apiv1.MovedDisk{Target: "vda", Pool: pool, To: t.TempDir() + "/missing/new.raw"}
	}
	if Relocate(ctx, h, "unknown", toFile("live"), nil) == nil || RelocateOff(ctx, h, "unknown", toFile("off"), nil, nil) == nil {
		t.Error("got no error for an unknown guest")
	}
	showInPool(ctx, h, apiv1.MovedDisk{Pool: "volumes", To: "rbd://mon/rbd/new"})
	must(t, pools["last"].Refresh(0))

	var got []string
	for !slices.Contains(got, "last") {
		got = append(got, check.Receive(t, refreshed, "a refresh"))
	}
	if want := []string{"live", "off", "last"}; !slices.Equal(got, want) {
		t.Errorf("got refreshes of %v, want %v", got, want)
	}
}

func TestRecordReplacesOnlyAnAcceptedImage(t *testing.T) {
	image := Image{Path: "/new", Format: "raw"}
	for _, accepted := range []bool{true, false} {
		r := diskRecord{
			Disks: map[string]Image{"vda": {Path: "/old"}},
			Older: []string{"/new", "/a", "/alias"}, Undecided: []string{"/alias", "/b", "/new"},
		}
		for _, target := range []string{"vda", "unknown"} {
			r.replace(target, image, func(string) bool { return accepted }, "/alias")
		}
		if (r.Disks["vda"] == image) != accepted || len(r.Disks) != 1 || !slices.Equal(slices.Concat(r.Older, r.Undecided), []string{"/a", "/b"}) {
			t.Errorf("accepted = %t: got %+v", accepted, r)
		}
	}
}

func TestRecordOfAnEarlierStayIsForgotten(t *testing.T) {
	h := moveHost(t)
	path := writeImage(t, recordPath(h, "mover"))
	if must(t, ForgetNewest(h, "mover")); lookFor(path) == nil {
		t.Error("the record is left behind")
	}
}

func TestClaimOfAStandInHoldsInAnyRun(t *testing.T) {
	f := newFakeMove(t, "RBD")
	r := relocation{host: f.host, guest: "mover", move: f.move, disk: f}
	_, err := r.prepare(t.Context())
	must(t, err)
	for _, c := range []struct {
		claimed, now, source string
		off, want            bool
	}{
		{"1", "1", "/old.raw", false, true},
		{"1", "2", "/old.raw", false, false},
		{"", "", "/old.raw", false, false},
		{"1", "2", "/old.raw", true, true},
		{"1", "2", "/other.raw", true, false},
	} {
		r.claim.Run, r.claim.Off = c.claimed, c.off
		if got := r.claim.provesUnused(diskState{run: c.now, source: c.source}); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
	if (claim{Off: true, From: "/old.raw"}).provesUnused(f.now) {
		t.Error("a claim without an identity proves that the image is hamgr's")
	}
}
