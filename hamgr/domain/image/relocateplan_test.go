package image

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestMovePlan(t *testing.T) {
	const (
		plain     = `<source file='/a'/>`
		luks      = `<source file='/a'><encryption format='luks'/></source>`
		ours      = `/own/g1.u/3/vda.raw`
		encrypted = "disk vda of g1 is encrypted"
	)
	mirrorTo := func(path string) string {
		return plain + `<mirror type='file' job='copy'><format type='raw'/><source file='` + path + `'/></mirror>`
	}
	h, dir := moveHost(t), t.TempDir()
	startPool(t, h, logicalPool)
	startPool(t, h, cephPool)
	writeImage(t, dir+"/taken.qcow2")
	createVolume(t, h, "vg", "inactive")

	for name, c := range map[string]struct {
		disk, image string
		origin      core.Origin
		q           apiv1.DiskMoveRequest
		free        uint64
		want        string
	}{
		"hamgr's copy": {
			plain, ours, core.Origin{Path: "/vms/web.qcow2", Format: "qcow2"}, apiv1.DiskMoveRequest{Dir: dir}, 1, "DIR/web.qcow2 qcow2 false",
		},
		"the name exists": {
			plain, ours, core.Origin{Path: "/vms/taken.qcow2", Format: "qcow2"}, apiv1.DiskMoveRequest{Dir: dir}, 1, "DIR/taken-2.qcow2",
		},
		"another format": {
			plain, ours, core.Origin{Path: "/vms/web.qcow2", Format: "qcow2"}, apiv1.DiskMoveRequest{Dir: dir, Format: "raw"}, 1,
			"DIR/g1-vda.raw raw",
		},
		"the user's image":   {disk: plain, image: "/a", q: apiv1.DiskMoveRequest{Dir: dir}, want: "^<nil>$"},
		"with --disk":        {disk: plain, image: "/a", q: apiv1.DiskMoveRequest{Dir: dir, Disk: "vda"}, free: 1, want: "DIR/a raw"},
		"an unknown disk":    {disk: plain, image: ours, q: apiv1.DiskMoveRequest{Dir: dir, Disk: "vdx"}, want: "no writable disk"},
		"no space":           {disk: plain, image: ours, q: apiv1.DiskMoveRequest{Dir: dir}, want: "need 1 MiB"},
		"a copy in progress": {disk: mirrorTo(dir + "/b"), image: ours, q: apiv1.DiskMoveRequest{Dir: dir}, want: "DIR/b raw true"},
		"a copy elsewhere":   {disk: mirrorTo("/b"), image: ours, q: apiv1.DiskMoveRequest{Dir: dir}, want: "already being copied to /b"},

		"a logical volume": {
			plain, ours, core.Origin{Path: "/dev/old/inactive"}, apiv1.DiskMoveRequest{Dir: "vg"}, 8, "/dev/vg/inactive-2 raw",
		},
		"a full volume group": {disk: plain, image: ours, q: apiv1.DiskMoveRequest{Dir: "vg"}, free: 7, want: "need 8 MiB"},
		"an RBD image": {
			disk: plain, image: ours, q: apiv1.DiskMoveRequest{Dir: "vms"}, free: 1, want: `rbd://mon1,mon2:7000/rbd/g1-vda-\w{8} raw`,
		},

		"LUKS":         {disk: luks, image: "/a", q: apiv1.DiskMoveRequest{Dir: dir, Disk: "vda"}, want: encrypted},
		"older syntax": {disk: plain + `<encryption format='luks'/>`, image: ours, q: apiv1.DiskMoveRequest{Dir: dir}, want: encrypted},
		"an encrypted backing image": {
			disk: plain + `<backingStore type='file'>` + luks + `</backingStore>`, image: ours, q: apiv1.DiskMoveRequest{Dir: "vg"},
			want: encrypted,
		},
		"with --decrypt": {
			disk: luks, image: "/a", q: apiv1.DiskMoveRequest{Dir: dir, Disk: "vda", Decrypt: true}, free: 1, want: "DIR/a raw",
		},
	} {
		t.Run(name, func(t *testing.T) {
			to, err := findDestination(t.Context(), h, "g1", c.q)
			must(t, err)
			to.free = c.free << 20
			p := movePlanner{
				guest:  domainFromXML(t, `<devices><disk type='file'>`+c.disk+`<target dev='vda'/></disk></devices>`),
				images: virt.Images{Own: "/own"}, request: c.q, origins: map[string]core.Origin{"vda": c.origin}, to: to,
			}

			plan, err := p.plan([]Disk{{Target: "vda", Size: 8 << 20, Allocated: 1 << 20, Image: Image{Path: c.image, Format: "raw"}}})
			got := fmt.Sprint(err)
			for _, m := range plan {
				got = fmt.Sprintln(strings.Replace(m.To, dir, "DIR", 1), m.Format, m.Started)
			}
			if !regexp.MustCompile(c.want).MatchString(got) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestMovePlanChoosesAmongSeveralDisks(t *testing.T) {
	dir := t.TempDir()
	disks := []Disk{
		{Target: "vda", Size: 1, Allocated: 1, Image: Image{Path: "/own/g1.u/3/vda.raw", Format: "raw"}},
		{Target: "vdb", Size: 2, Allocated: 1, Image: Image{Path: "/own/g1.u/3/vdb.raw", Format: "raw"}},
		{Target: "vdc", Size: 3, Allocated: 1, Image: Image{Path: "/vms/data.img", Format: "raw"}},
		{Target: "vdd", Image: Image{Path: "/own/g1.u/3/vdd.qcow2", Format: "qcow2"}, Backing: &Image{Path: "/nas/d"}},
	}
	var devices string
	for _, d := range disks {
		devices += fileDisk(d.Target, d.Image.Path)
	}
	moves := []apiv1.MovedDisk{
		{Target: "vda", From: disks[0].Image.Path, To: dir + "/web.img", Format: "raw", Total: 1, Pool: "ssd"},
		{Target: "vdb", From: disks[1].Image.Path, To: dir + "/g1-vdb.raw", Format: "raw", Total: 2, Pool: "ssd"},
		{Target: "vdc", From: disks[2].Image.Path, To: dir + "/data.img", Format: "raw", Total: 3, Pool: "ssd", Kept: true},
	}

	for disk, want := range map[string][]apiv1.MovedDisk{"": moves[:2], "vdb": moves[1:2], "vdc": moves[2:], "vdd": nil} {
		got, err := movePlanner{
			guest:   domainFromXML(t, "<devices>"+devices+"</devices>"),
			images:  virt.Images{Own: "/own"},
			request: apiv1.DiskMoveRequest{Disk: disk, Format: "raw"},
			origins: map[string]core.Origin{"vda": {Path: "/vms/web.img", Format: "raw"}},
			to:      destination{dir: dir, pool: "ssd", free: 2, taken: map[string]bool{}},
		}.plan(disks)
		if !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("disk %q: got %+v and %v, want %+v", disk, got, err, want)
		}
	}
}

func TestMoveIsPlannedOnlyForAKnownGuestAndDestination(t *testing.T) {
	h := moveHost(t)
	d := startGuest(t, h, fileDisk("vda", "/a.raw"))
	plan := func(guest, dir string) error {
		_, err := PlanMove(t.Context(), h, guest, apiv1.DiskMoveRequest{Dir: dir}, nil)
		return err
	}
	wantError(t, plan("none", t.TempDir()), virt.ErrNoDomain.Error())
	wantError(t, plan("mover", "missing"), "no active pool")
	wantError(t, plan("mover", t.TempDir()), "not supported") // The test driver has no QEMU.
	must(t, d.Destroy())
	if err := plan("mover", t.TempDir()); err == nil || strings.Contains(err.Error(), "only while") {
		t.Errorf("got %v for a guest that is off, want an attempt to open its missing image", err)
	}
}

func TestIncompleteMirrorIsNoCopyInProgress(t *testing.T) {
	dir := t.TempDir()
	for name, job := range map[string]*libvirtxml.DomainDiskMirror{
		"no source": {Format: &libvirtxml.DomainDiskFormat{Type: "raw"}},
		"no format": {Source: fileSource(dir + "/b")},
	} {
		t.Run(name, func(t *testing.T) {
			guest := domainFromXML(t, "<devices>"+fileDisk("vda", "/a")+"</devices>")
			guest.Devices.Disks[0].Mirror = job
			got, err := movePlanner{
				guest: guest, images: virt.Images{Own: "/own"}, request: apiv1.DiskMoveRequest{Disk: "vda"},
				to: destination{dir: dir, taken: map[string]bool{}},
			}.plan([]Disk{{Target: "vda", Image: Image{Path: "/a", Format: "raw"}}})
			must(t, err)

			want := []apiv1.MovedDisk{{Target: "vda", From: "/a", To: dir + "/a", Format: "raw", Kept: true}}
			if !slices.Equal(got, want) {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
}
