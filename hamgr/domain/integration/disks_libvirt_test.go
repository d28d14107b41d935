package integration

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// image makes an empty disk.
func (b *bench) image(name string, size int64) string {
	b.Helper()
	path := filepath.Join(b.dir, name)
	f, err := os.Create(path)
	b.must(err)
	b.must(errors.Join(f.Truncate(size), f.Chmod(0o666), f.Close())) // QEMU may have a user of its own
	return path
}

// diskGuest starts a guest that has firmware only, with a disk on each of three buses, and another one
// that it cannot write to.
func (b *bench) diskGuest(name string) virt.Info {
	b.Helper()
	read := b.image("read-only", 1<<20)
	var disks []libvirtxml.DomainDisk
	for i, target := range []libvirtxml.DomainDiskTarget{{Dev: "vda", Bus: "virtio"}, {Dev: "sda", Bus: "scsi"}, {Dev: "hda", Bus: "ide"}, {Dev: "vdb", Bus: "virtio"}} {
		disk := libvirtxml.DomainDisk{
			Device: "disk", Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: "raw"}, Target: &target, Serial: fmt.Sprint("S", i),
			Source: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: read}},
		}
		if target.Dev == "vdb" {
			disk.ReadOnly = &libvirtxml.DomainDiskReadOnly{}
		} else {
			disk.Source.File.File = b.image("old-"+target.Dev, int64(i+1)<<20)
		}
		disks = append(disks, disk)
	}
	b.must(definition.Start(b.ctx, b.h, b.changed(firmwareGuest(b.T, name), func(d *libvirtxml.Domain) {
		d.Devices.Disks, d.Devices.Controllers = disks, []libvirtxml.DomainController{{Type: "scsi", Model: "virtio-scsi"}}
	})))
	b.Cleanup(func() {
		b.h.Destroy(b.ctx, name)
		b.h.WithDomain(b.ctx, name, "undefine", func(d *libvirt.Domain) error { return d.Undefine() })
	})
	return b.look(name)
}

// TestLibvirtDisks: a guest that was restored has the disks of its replica, also when it is started anew. Here
// its user has defined it with the disks of former times.
func TestLibvirtDisks(t *testing.T) {
	b := newBench(t)
	before := b.diskGuest("dom-disks")
	if p := preflight.ProtectionProblems(b.ctx, b.h, before); len(p) > 0 {
		t.Errorf("cannot be protected: %q", p)
	}
	disks, err := image.Disks(b.ctx, b.h, before)
	b.must(err)
	t.Logf("%+v", disks)
	files, images := map[string]string{}, map[string]image.Image{}
	for i, d := range disks {
		if d.Size != uint64(i+1)<<20 || d.Node == "" || d.Allocated > d.Size {
			t.Errorf("disk %+v", d)
		}
		files[d.Target] = b.image("new-"+d.Target, int64(d.Size))
		images[d.Target] = image.Image{Path: files[d.Target], Format: "raw"}
	}
	if len(disks) != 3 || files["vda"] == "" || files["sda"] == "" || files["hda"] == "" {
		t.Fatalf("disks %+v", disks)
	}
	b.jobs(before, disks[0].Node)

	c := b.copyOf(before.Name)
	b.must(b.h.WithDomain(b.ctx, before.Name, "save", func(d *libvirt.Domain) error { return d.ManagedSave(0) })) // in former times
	s, err := standby.Prepare(b.ctx, b.h, standby.Spec{XML: before.XML, Disks: images})
	b.must(err)
	defer s.Discard()
	ram, err := os.OpenFile(s.RAMPath, os.O_RDWR, 0)
	b.must(err)
	_, err = ram.WriteAt(c.ram[c.main()], 0)
	b.must(errors.Join(err, ram.Close()))
	b.must(s.Activate(b.ctx, c.restore))
	b.must(s.Settle(b.ctx))
	b.hasDisks(s.Name, files)
	if kept, err := filepath.Glob(filepath.Join("/var/lib/libvirt/qemu/save", s.Name+".save.*")); err != nil || len(kept) != 1 {
		t.Errorf("of the memory of former times there is %q, %v", kept, err)
	} else {
		defer os.Remove(kept[0])
	}
	b.must(b.h.WithDomain(b.ctx, s.Name, "look at", func(d *libvirt.Domain) error {
		saved, err := d.HasManagedSaveImage(0)
		if saved {
			t.Error("libvirt would restore memory of former times with the disks of now")
		}
		return err
	}))

	b.must(b.h.Destroy(b.ctx, s.Name))
	b.hasDisks(s.Name, files)
	if err := definition.StartDefined(b.ctx, b.h, s.Name, b.dir+"/newer"); err == nil || !strings.Contains(err.Error(), "virsh edit") {
		t.Errorf("started from disks of former times: %v", err)
	}
	b.must(definition.StartDefined(b.ctx, b.h, s.Name, b.dir))
	b.hasDisks(s.Name, files)
	b.must(b.h.WithDomain(b.ctx, s.Name, "save", func(d *libvirt.Domain) error { return d.ManagedSave(0) })) // as libvirt-guests may, with its host
	b.goesOnWithSaved(s.Name)
	if err := definition.StartDefined(b.ctx, b.h, s.Name, ""); !errors.Is(err, virt.ErrBusy) {
		t.Errorf("started twice: %v", err)
	}
	if err := definition.StartDefined(b.ctx, b.h, "dom-none", ""); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("started without a definition: %v", err)
	}

	for _, state := range []string{"running", "shut off"} {
		for uuid, want := range map[string]bool{before.UUID: state == "running", "another": true} {
			if used, err := image.InUse(b.ctx, b.h, []string{b.dir}, uuid); err != nil || used != want {
				t.Errorf("%s: its disks are in use, for %s: %v, %v", state, uuid, used, err)
			}
		}
		b.h.Destroy(b.ctx, s.Name)
	}
	if used, err := image.InUse(b.ctx, b.h, []string{b.dir + "/elsewhere"}, "another"); err != nil || used {
		t.Errorf("another directory is in use: %v, %v", used, err)
	}

	over, err := storage.CreateDisks(b.dir+"/over", "", []wire.Disk{{Target: "vda", Size: 1 << 20, Backing: &wire.Image{File: files["vda"], Format: "raw"}}})
	b.must(err)
	defer over.Close()
	b.must(b.h.Define(b.ctx, b.changed(before.XML, func(d *libvirtxml.Domain) {
		for _, disk := range guestxml.WritableDisks(d) {
			disk.Source.File = &libvirtxml.DomainDiskSourceFile{File: files[disk.Target.Dev]}
			if disk.Driver.Type = "raw"; disk.Target.Dev == "vda" {
				disk.Source.File.File, disk.Driver.Type = over.Path(0), "qcow2"
			}
		}
	})))
	for target, want := range map[string]bool{"vda": true, "sda": false} {
		if used, err := image.InUse(b.ctx, b.h, []string{files[target]}, before.UUID); err != nil || used != want {
			t.Errorf("the former definition has an image over vda; %s is in use: %v, %v", target, used, err)
		}
	}
}

// goesOnWithSaved starts a guest whose memory libvirt has saved. QEMU 11.1 refuses the file as libvirt 11.3 gives it: then
// the memory is still there.
func (b *bench) goesOnWithSaved(name string) {
	b.Helper()
	refused := definition.StartDefined(b.ctx, b.h, name, b.dir)
	if refused == nil {
		if i := b.look(name); i.Reason != "restored" {
			b.Errorf("the memory that libvirt had saved is lost: %s", i.Reason)
		}
		return
	}
	b.Log(refused)
	b.must(b.h.WithDomain(b.ctx, name, "look at", func(d *libvirt.Domain) error {
		if saved, err := d.HasManagedSaveImage(0); err != nil || !saved {
			b.Errorf("the guest did not start, and its memory is lost (%v)", err)
		}
		return d.ManagedSaveRemove(0)
	}))
	b.must(definition.StartDefined(b.ctx, b.h, name, b.dir))
}

func (b *bench) hasDisks(name string, files map[string]string) {
	b.Helper()
	i := b.look(name)
	got := image.FilesByTarget(i.Domain)
	for target, file := range files {
		if got[target] != file {
			b.Errorf("%s, which is %s, has %s in %s, want %s", name, i.State, got[target], target, file)
		}
	}
	if len(got) != len(files) {
		b.Errorf("%s has %v", name, got)
	}
}

// jobs: a disk that somebody copies cannot be mirrored. hamgr's own mirror is no problem.
func (b *bench) jobs(i virt.Info, node string) {
	b.Helper()
	var none struct{}
	for job, problems := range map[string]int{"copy-vda": 1, "hamgr-vda": 0} {
		b.must(query(b.ctx, b.h, i.Name, fmt.Sprintf(`{"execute":"drive-mirror","arguments":{"job-id":%q,"device":%q,"target":%q,"format":"raw","mode":"existing","sync":"full"}}`,
			job, node, b.image("mirror-"+job, 1<<20)), &none))
		if p := preflight.ProtectionProblems(b.ctx, b.h, i); len(p) != problems || problems > 0 && !strings.Contains(p[0], "(job "+job+")") {
			b.Errorf("with the job %s: %q", job, p)
		}
		b.must(query(b.ctx, b.h, i.Name, fmt.Sprintf(`{"execute":"block-job-cancel","arguments":{"device":%q,"force":true}}`, job), &none))
	}
	for ended := false; !ended; {
		var left []struct{}
		b.must(query(b.ctx, b.h, i.Name, `{"execute":"query-block-jobs"}`, &left))
		ended = len(left) == 0
	}
}

// TestLibvirtNVMe: a controller is a problem if the guest got it while it ran.
func TestLibvirtNVMe(t *testing.T) {
	b := newBench(t)
	const name = "dom-nvme"
	b.must(definition.Start(b.ctx, b.h, b.changed(firmwareGuest(t, name), func(d *libvirtxml.Domain) {
		d.Features = &libvirtxml.DomainFeatureList{ACPI: &libvirtxml.DomainFeature{}} // without it nothing can be attached
		d.QEMUCommandline = &libvirtxml.DomainQEMUCommandline{Args: []libvirtxml.DomainQEMUCommandlineArg{{Value: "-device"}, {Value: "nvme,id=early,serial=1,addr=0x1c"}}}
	})))
	defer b.undefine(name)
	defer b.h.Destroy(b.ctx, name)
	i := b.look(name)
	before := preflight.ProtectionProblems(b.ctx, b.h, i)
	var none struct{}
	b.must(query(b.ctx, b.h, name, `{"execute":"device_add","arguments":{"driver":"nvme","id":"late","serial":"2"}}`, &none))
	after := preflight.ProtectionProblems(b.ctx, b.h, i)
	t.Logf("%q, then %q", before, after)
	has := func(list []string, name string) bool {
		return slices.ContainsFunc(list, func(p string) bool { return strings.Contains(p, "controller "+name+" was hot-plugged") })
	}
	if has(before, "early") || has(after, "early") || !has(after, "late") {
		t.Errorf("%q, then %q", before, after)
	}
}

// TestLibvirtOverlay: what a guest writes to shared storage is in an overlay, until that is merged.
func TestLibvirtOverlay(t *testing.T) {
	b := newBench(t)
	shared, own := b.dir+"/old-vda", b.dir+"/own"
	b.h.Images = virt.Images{Own: own, Shared: []string{shared, b.dir + "/old-sda"}}
	before := b.diskGuest("dom-overlay")
	for copyShared, want := range map[bool]int{true: 0, false: 2} {
		needs, err := preflight.NeedsOf(b.ctx, b.h, before, copyShared)
		b.must(err)
		overlaid := 0
		for _, d := range needs.Disks {
			if d.Backing != nil {
				overlaid++
				d.Backing.Inode++
			}
		}
		misfits, err := preflight.CheckHost(b.ctx, b.h, needs)
		if err != nil || overlaid != want || len(misfits) != want || want > 0 && !strings.Contains(misfits[0].String(), "is not the same file as on the guest's host") {
			t.Errorf("to copy: %v; %d overlays; with other files of the same names: %q, %v", copyShared, overlaid, misfits, err)
		}
	}

	disks, err := image.Disks(b.ctx, b.h, before)
	b.must(err)
	b.must(image.CreateOverlays(b.ctx, b.h, before.Name, own+"/g/1", disks))
	overlays := map[string]string{"vda": own + "/g/1/vda.qcow2", "sda": own + "/g/1/sda.qcow2", "hda": b.dir + "/old-hda"}
	b.hasDisks(before.Name, overlays)
	disks, err = image.Disks(b.ctx, b.h, b.look(before.Name))
	b.must(err)
	for _, d := range disks {
		if local := d.Target == "hda"; d.Shared != "" || (d.Backing == nil) != local || !local && (d.Backing.Path != b.dir+"/old-"+d.Target || d.Backing.Format != "raw") {
			t.Errorf("with overlays: %+v, over %+v", d, d.Backing)
		}
	}
	var said string
	b.must(query(b.ctx, b.h, before.Name, `{"execute":"human-monitor-command","arguments":{"command-line":"qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend \"write -P 5 64k 4k\""}}`, &said))
	has := func(want byte) {
		t.Helper()
		content, err := os.ReadFile(shared)
		if b.must(err); content[64<<10] != want {
			t.Errorf("the shared image has %d, want %d: %s", content[64<<10], want, said)
		}
	}
	has(0)

	for _, want := range [][]string{{overlays["vda"], overlays["sda"]}, nil} {
		if merged, err := image.MergeOverlays(b.ctx, b.h, before.Name, before.UUID); err != nil || !slices.Equal(merged, want) {
			t.Fatalf("merged: %v, %v", merged, err)
		}
	}
	has(5)
	images := map[string]string{"vda": shared, "sda": b.dir + "/old-sda", "hda": b.dir + "/old-hda"}
	b.hasDisks(before.Name, images)
	for path, want := range map[string]bool{overlays["vda"]: false, shared: true} {
		if used, err := image.InUse(b.ctx, b.h, []string{path}, ""); err != nil || used != want {
			t.Errorf("%s is in use: %v, %v", path, used, err)
		}
	}
	b.must(b.h.Destroy(b.ctx, before.Name))
	b.hasDisks(before.Name, images)
	if merged, err := image.MergeOverlays(b.ctx, b.h, before.Name, before.UUID); len(merged) > 0 || err != nil {
		t.Errorf("of a guest that does not run: %v, %v", merged, err)
	}
}

// TestLibvirtOwnership: where libvirt leaves the owners of files alone, QEMU can open the files that hamgr has made for it.
func TestLibvirtOwnership(t *testing.T) {
	b := newBench(t)
	b.h.Images = virt.Images{Own: b.dir + "/own", Shared: []string{b.dir + "/old-vda"}}
	b.must(os.Chmod(filepath.Dir(b.dir), 0o711))
	b.configure("user = \"libvirt-qemu\"\ngroup = \"libvirt-qemu\"\ndynamic_ownership = 0\n")
	before := b.diskGuest("dom-owner")
	disks, err := image.Disks(b.ctx, b.h, before)
	b.must(err)
	b.must(image.CreateOverlays(b.ctx, b.h, before.Name, b.dir+"/own/g/1", disks))
	c := b.copyOf(before.Name)
	images := map[string]image.Image{}
	for _, d := range disks {
		images[d.Target] = image.Image{Path: b.image("new-"+d.Target, int64(d.Size)), Format: "raw"}
		b.must(os.Chmod(images[d.Target].Path, 0o600))
	}
	b.must(b.h.Destroy(b.ctx, before.Name))
	s, err := standby.Prepare(b.ctx, b.h, standby.Spec{XML: before.XML, Disks: images})
	b.must(err)
	defer s.Discard()
	b.fill(s, c)
	b.must(s.Activate(b.ctx, c.restore))
	b.must(b.h.Destroy(b.ctx, s.Name))
}

// configure has libvirtd run with more settings in qemu.conf until the test is over.
func (b *bench) configure(settings string) {
	b.Helper()
	const path = virt.ConfDir + "/qemu.conf"
	before, err := os.ReadFile(path)
	b.must(err)
	b.must(os.WriteFile(path, append([]byte(settings), before...), 0o600))
	b.restart()
	b.Cleanup(func() {
		b.must(os.WriteFile(path, before, 0o600))
		b.restart()
	})
}

// TestLibvirtBeside: a guest that is booted from copies has the variables of its firmware that came with them, and not those of its template. QEMU
// has them as a disk that can be copied on.
func TestLibvirtBeside(t *testing.T) {
	b := newBench(t)
	variables := bytes.Repeat([]byte("boots from the disk "), 1<<15)[:540672]
	for _, format := range []string{"raw", "qcow2"} {
		name, file := "dom-beside-"+format, filepath.Join(b.dir, "nvram."+format)
		d, err := guestxml.Parse(firmwareGuest(t, name))
		b.must(err)
		d.UUID = "6f1e0a4c-98f6-40c2-bc7a-8ceeb54e746e"
		d.Features = &libvirtxml.DomainFeatureList{ACPI: &libvirtxml.DomainFeature{}}
		d.OS.Loader = &libvirtxml.DomainLoader{Path: b.image("firmware", 1<<20), Readonly: "yes", Type: "pflash"}
		d.OS.NVRam = &libvirtxml.DomainNVRam{Template: b.image("template", 1<<16), NVRam: file, Format: format}
		d.Devices.Disks = []libvirtxml.DomainDisk{{Device: "disk", Target: &libvirtxml.DomainDiskTarget{Dev: "vda", Bus: "virtio"},
			Source: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: "/srv/none"}}}}
		text, err := d.Marshal()
		b.must(err)
		from := filepath.Join(b.dir, "copy")
		b.must(os.WriteFile(from, variables, 0o600))
		_, err = standby.Boot(b.ctx, b.h, standby.Spec{XML: text, Disks: map[string]image.Image{"vda": {Path: b.image("vda", 1<<20), Format: "raw"}}, Beside: map[string]string{image.NVRAMTarget: from}})
		b.must(err)
		i := b.look(name)
		list, err := image.FirmwareDisks(b.ctx, b.h, i)
		b.must(err)
		if len(list) != 1 || list[0].Target != image.NVRAMTarget || list[0].Size != uint64(len(variables)) || list[0].Node == "" {
			t.Errorf("%s: beside its disks it has %+v", format, list)
		}
		want := variables
		if format == "qcow2" {
			want, err = storage.Qcow2(variables)
			b.must(err)
		}
		if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: it has other variables, %v", format, err)
		}
		b.must(standby.EndBooted(b.ctx, b.h, name, d.UUID))
		b.must(b.h.WithDomain(b.ctx, name, "undefine", func(d *libvirt.Domain) error { return d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_NVRAM) }))
	}
}

// TestLibvirtStandbysNVRAM: another guest of the name would start with it.
func TestLibvirtStandbysNVRAM(t *testing.T) {
	b := newBench(t)
	b.h.Images.Own = b.dir + "/own"
	nvram := filepath.Join(b.dir, "nvram")
	text := strings.Replace(strings.Replace(firmwareGuest(t, "dom-nvram"), "</os>", "</os><features><acpi/></features>", 1), "</type>", fmt.Sprintf(`</type><loader readonly="yes" type="pflash">%s</loader><nvram template="%s">%s</nvram>`,
		b.image("firmware", 1<<20), b.image("template", 1<<16), nvram), 1)
	b.must(definition.Start(b.ctx, b.h, text))
	i := b.look("dom-nvram")
	b.must(b.h.Destroy(b.ctx, i.Name))
	b.must(b.h.WithDomain(b.ctx, i.Name, "undefine", func(d *libvirt.Domain) error { return d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_NVRAM) }))
	s := b.standby(i.XML)
	if _, err := os.Stat(nvram); err != nil {
		t.Errorf("the standby has none: %v", err)
	}
	b.must(s.Discard())
	if _, err := os.Stat(nvram); err == nil || len(definition.Recorded(b.h)) > 0 {
		t.Errorf("left: %v, %q", err, definition.Recorded(b.h))
	}

	s = b.standby(i.XML)
	const another = "dom-nvram-new"
	b.must(b.h.Define(b.ctx, b.changed(i.XML, func(d *libvirtxml.Domain) { d.Name, d.UUID = another, "6f1e0a4c-98f6-40c2-bc7a-8ceeb54e746e" })))
	defer b.h.WithDomain(b.ctx, another, "undefine", func(d *libvirt.Domain) error { return d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_NVRAM) })
	b.must(s.Discard())
	if _, err := os.Stat(nvram); err != nil {
		t.Errorf("a new guest has lost its NVRAM with the standby of a former one: %v", err)
	}

	b.must(definition.Start(b.ctx, b.h, i.XML))
	b.must(definition.Record(b.ctx, b.h, i.Name))
	b.must(b.h.Destroy(b.ctx, i.Name))
	if gone, err := definition.UndefineFormer(b.ctx, b.h, i.Name, i.UUID); err != nil || !gone {
		t.Errorf("the former definition is gone: %v, %v", gone, err)
	}
	if _, err := os.Stat(nvram); err != nil {
		t.Errorf("it has taken the NVRAM of another guest with it: %v", err)
	}
}
