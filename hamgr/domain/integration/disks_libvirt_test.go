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

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// image creates an empty disk image.
func (b *bench) image(name string, size int64) string {
	b.Helper()
	path := filepath.Join(b.dir, name)
	f, err := os.Create(path)
	b.must(err)
	b.must(errors.Join(f.Truncate(size), f.Chmod(0o666), f.Close())) // QEMU may run as another user.
	return path
}

// diskGuest starts a guest without an operating system. It has a writable disk on each of three buses, and a read-only
// disk.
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
		d.Devices.Disks, d.Devices.Controllers = disks, []libvirtxml.DomainController{{Type: "scsi",
			Model: "virtio-scsi"}}
	})))
	b.Cleanup(func() {
		b.h.Destroy(b.ctx, name)
		b.h.WithDomain(b.ctx, name, "undefine", func(d *libvirt.Domain) error { return d.Undefine() })
	})
	return b.look(name)
}

// TestLibvirtDisks checks that a restored guest uses its replica's disks, also at its next start, although this host
// had a definition with older disks.
func TestLibvirtDisks(t *testing.T) {
	b := newBench(t)
	before := b.diskGuest("dom-disks")
	if p := preflight.CheckGuest(b.ctx, b.h, before, core.Buffer).Texts(); len(p) > 0 {
		t.Errorf("got the problems %q, want none", p)
	}
	disks, err := image.Disks(b.ctx, b.h, before)
	b.must(err)
	t.Logf("%+v", disks)
	files, images := map[string]string{}, map[string]image.Image{}
	for i, d := range disks {
		if d.Size != uint64(i+1)<<20 || d.Node == "" || d.Allocated > d.Size {
			t.Errorf("got the disk %+v, want %d MiB, a block node, and no more data than its size", d, i+1)
		}
		files[d.Target] = b.image("new-"+d.Target, int64(d.Size))
		images[d.Target] = image.Image{Path: files[d.Target], Format: "raw"}
	}
	if len(disks) != 3 || files["vda"] == "" || files["sda"] == "" || files["hda"] == "" {
		t.Fatalf("got the disks %+v, want vda, sda and hda", disks)
	}
	b.jobs(before, disks[0].Node)

	c := b.copyOf(before.Name)
	b.must(b.h.WithDomain(b.ctx, before.Name, "save", func(d *libvirt.Domain) error {
		return d.ManagedSave(0)
	})) // left from an earlier run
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
	if kept, err := filepath.Glob(filepath.Join("/var/lib/libvirt/qemu/save", s.Name+".save.*")); err != nil ||
		len(kept) != 1 {
		t.Errorf("got the preserved memory files %q (%v), want one", kept, err)
	} else {
		defer os.Remove(kept[0])
	}
	b.must(b.h.WithDomain(b.ctx, s.Name, "look at", func(d *libvirt.Domain) error {
		saved, err := d.HasManagedSaveImage(0)
		if saved {
			t.Error("got a managed save image, want none: libvirt would resume outdated memory with the new disks")
		}
		return err
	}))

	b.must(b.h.Destroy(b.ctx, s.Name))
	b.hasDisks(s.Name, files)
	if err := definition.StartDefined(b.ctx, b.h, s.Name, b.dir+"/newer"); err == nil ||
		!strings.Contains(err.Error(), "virsh edit") {
		t.Errorf("got %v for a definition with outdated disks, want the advice to use virsh edit", err)
	}
	b.must(definition.StartDefined(b.ctx, b.h, s.Name, b.dir))
	b.hasDisks(s.Name, files)
	b.must(b.h.WithDomain(b.ctx, s.Name, "save", func(d *libvirt.Domain) error {
		return d.ManagedSave(0)
	})) // libvirt-guests may do this when the host shuts down.
	b.goesOnWithSaved(s.Name)
	if err := definition.StartDefined(b.ctx, b.h, s.Name, ""); !errors.Is(err, virt.ErrBusy) {
		t.Errorf("got %v from a second start, want ErrBusy", err)
	}
	if err := definition.StartDefined(b.ctx, b.h, "dom-none", ""); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("got %v without a definition, want ErrNoDomain", err)
	}

	for _, state := range []string{"running", "shut off"} {
		for uuid, want := range map[string]bool{before.UUID: state == "running", "another": true} {
			if used, err := image.InUse(b.ctx, b.h, []string{b.dir}, uuid); err != nil || used != want {
				t.Errorf("%s, with the obsolete UUID %s: got in use = %v (%v), want %v", state, uuid, used, err, want)
			}
		}
		b.h.Destroy(b.ctx, s.Name)
	}
	if used, err := image.InUse(b.ctx, b.h, []string{b.dir + "/elsewhere"}, "another"); err != nil || used {
		t.Errorf("got in use = %v (%v) for an unrelated directory, want false", used, err)
	}

	over, err := storage.CreateDisksIn(b.dir+"/over", "", []wire.Disk{{Target: "vda", Size: 1 << 20, Backing: &wire.Image{File: files["vda"], Format: "raw"}}}, nil)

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
			t.Errorf("%s: got in use = %v (%v), want %v, as the obsolete definition has an overlay on vda",
				target, used, err, want)
		}
	}
}

// goesOnWithSaved starts a guest whose memory libvirt has saved. QEMU 11.1 rejects the file that libvirt 11.3 passes
// to it. In that case the saved memory must be kept.
func (b *bench) goesOnWithSaved(name string) {
	b.Helper()
	refused := definition.StartDefined(b.ctx, b.h, name, b.dir)
	if refused == nil {
		if i := b.look(name); i.Reason != "restored" {
			b.Errorf("got the start reason %q, want restored", i.Reason)
		}
		return
	}
	if b.Log(refused); !strings.Contains(refused.Error(), "virsh managedsave-remove") {
		b.Error("got no advice on the saved memory")
	}
	b.must(b.h.WithDomain(b.ctx, name, "look at", func(d *libvirt.Domain) error {
		if saved, err := d.HasManagedSaveImage(0); err != nil || !saved {
			b.Errorf("got saved memory = %v (%v) after a failed start, want true", saved, err)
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
		b.Errorf("got the disks %v of %s, want %v", got, name, files)
	}
}

// jobs checks that another program's block job prevents a protection, and that hamgr's own mirror does not.
func (b *bench) jobs(i virt.Info, node string) {
	b.Helper()
	var none struct{}
	for job, problems := range map[string]int{"copy-vda": 1, "hamgr-vda": 0} {
		b.must(query(b.ctx, b.h,
			i.Name, fmt.Sprintf(`{"execute":"drive-mirror","arguments":{"job-id":%q,"device":%q,"target":%q,"format":"raw","mode":"existing","sync":"full"}}`,
				job, node, b.image("mirror-"+job, 1<<20)), &none))
		p := preflight.CheckGuest(b.ctx, b.h, i, core.Buffer).Texts()
		if len(p) != problems || problems > 0 && !strings.Contains(p[0], "(job "+job+")") {
			b.Errorf("got the problems %q with the job %s, want %d", p, job, problems)
		}
		b.must(query(b.ctx, b.h, i.Name,
			fmt.Sprintf(`{"execute":"block-job-cancel","arguments":{"device":%q,"force":true}}`, job), &none))
	}
	for ended := false; !ended; {
		var left []struct{}
		b.must(query(b.ctx, b.h, i.Name, `{"execute":"query-block-jobs"}`, &left))
		ended = len(left) == 0
	}
}

// TestLibvirtNVMe checks that only a hot-plugged NVMe controller prevents a protection.
func TestLibvirtNVMe(t *testing.T) {
	b := newBench(t)
	const name = "dom-nvme"
	b.must(definition.Start(b.ctx, b.h, b.changed(firmwareGuest(t, name), func(d *libvirtxml.Domain) {
		d.Features = &libvirtxml.DomainFeatureList{ACPI: &libvirtxml.DomainFeature{}} // Hot-plugging needs ACPI.
		d.QEMUCommandline = &libvirtxml.DomainQEMUCommandline{Args: []libvirtxml.DomainQEMUCommandlineArg{{Value: "-device"}, {Value: "nvme,id=early,serial=1,addr=0x1c"}}}
	})))
	defer b.undefine(name)
	defer b.h.Destroy(b.ctx, name)
	i := b.look(name)
	before := preflight.CheckGuest(b.ctx, b.h, i, core.Buffer).Texts()
	var none struct{}
	b.must(query(b.ctx, b.h, name, `{"execute":"device_add","arguments":{"driver":"nvme","id":"late","serial":"2"}}`,
		&none))
	after := preflight.CheckGuest(b.ctx, b.h, i, core.Buffer).Texts()
	t.Logf("%q, then %q", before, after)
	has := func(list []string, name string) bool {
		return slices.ContainsFunc(list, func(p string) bool {
			return strings.Contains(p, "controller "+name+" was hot-plugged")
		})
	}
	if has(before, "early") || has(after, "early") || !has(after, "late") {
		t.Errorf("got the problems %q and then %q, want only one about the controller late", before, after)
	}
}

// TestLibvirtOverlay checks that a guest's writes to shared storage stay in an overlay until that is merged.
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
		if err != nil || overlaid != want || len(misfits) != want ||
			want > 0 && !strings.Contains(misfits[0].String(), "is not the same file as on the guest's host") {
			t.Errorf("copy-shared %v: got %d overlays and the findings %q (%v), want %d of each",
				copyShared, overlaid, misfits, err, want)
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
			t.Errorf("got %+v on top of %+v, want an overlay on the raw image for every disk except hda", d, d.Backing)
		}
	}
	var said string
	b.must(query(b.ctx, b.h,
		before.Name, `{"execute":"human-monitor-command","arguments":{"command-line":"qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend \"write -P 5 64k 4k\""}}`, &said))
	has := func(want byte) {
		t.Helper()
		content, err := os.ReadFile(shared)
		if b.must(err); content[64<<10] != want {
			t.Errorf("the shared image has %d, want %d: %s", content[64<<10], want, said)
		}
	}
	has(0)

	for _, want := range [][]string{{overlays["vda"], overlays["sda"]}, nil} {
		merged, err := image.MergeOverlays(b.ctx, b.h, before.Name, before.UUID, func() {})
		if err != nil || !slices.Equal(merged, want) {
			t.Fatalf("got the merged overlays %v (%v), want %v", merged, err, want)
		}
	}
	has(5)
	images := map[string]string{"vda": shared, "sda": b.dir + "/old-sda", "hda": b.dir + "/old-hda"}
	b.hasDisks(before.Name, images)
	for path, want := range map[string]bool{overlays["vda"]: false, shared: true} {
		if used, err := image.InUse(b.ctx, b.h, []string{path}, ""); err != nil || used != want {
			t.Errorf("%s: got in use = %v (%v), want %v", path, used, err, want)
		}
	}
	b.must(b.h.Destroy(b.ctx, before.Name))
	b.hasDisks(before.Name, images)
	if merged, err := image.MergeOverlays(b.ctx, b.h, before.Name, before.UUID, func() {}); len(merged) > 0 || err != nil {
		t.Errorf("got the merged overlays %v (%v) for a stopped guest, want none", merged, err)
	}
}

// TestLibvirtOwnership checks that QEMU can open the files that hamgr creates, even if libvirt does not change their
// owner.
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

// configure restarts libvirtd with additional settings in qemu.conf, and reverts that when the test ends.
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

// TestLibvirtBeside checks that a guest that is booted from replicas gets its replicated UEFI variables instead of the
// template, and that QEMU exposes them as a disk that can be replicated again.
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
		d.Devices.Disks = []libvirtxml.DomainDisk{{Device: "disk",
			Target: &libvirtxml.DomainDiskTarget{Dev: "vda", Bus: "virtio"},
			Source: &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: "/srv/none"}}}}
		text, err := d.Marshal()
		b.must(err)
		from := filepath.Join(b.dir, "copy")
		b.must(os.WriteFile(from, variables, 0o600))
		_, err = standby.Boot(b.ctx, b.h, standby.Spec{
			XML: text, Disks: map[string]image.Image{"vda": {Path: b.image("vda", 1<<20), Format: "raw"}},
			Beside: map[string]string{image.NVRAMTarget: from},
		})
		b.must(err)
		i := b.look(name)
		list, err := image.FirmwareDisks(b.ctx, b.h, i)
		b.must(err)
		if len(list) != 1 || list[0].Target != image.NVRAMTarget || list[0].Size != uint64(len(variables)) ||
			list[0].Node == "" {
			t.Errorf("%s: got the firmware disks %+v, want only the UEFI variables, with a block node", format, list)
		}
		want := variables
		if format == "qcow2" {
			want, err = storage.Qcow2(variables)
			b.must(err)
		}
		if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %d bytes of other UEFI variables (%v), want the %d replicated ones",
				format, len(got), err, len(want))
		}
		b.must(standby.EndBooted(b.ctx, b.h, name, d.UUID))
		b.must(b.h.WithDomain(b.ctx, name, "undefine", func(d *libvirt.Domain) error {
			return d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_NVRAM)
		}))
	}
}

// TestLibvirtStandbysNVRAM checks that the UEFI variables of a standby are removed with it, unless another guest uses
// the file. A later guest with the same name would otherwise boot with them.
func TestLibvirtStandbysNVRAM(t *testing.T) {
	b := newBench(t)
	b.h.Images.Own = b.dir + "/own"
	nvram := filepath.Join(b.dir, "nvram")
	text := strings.Replace(strings.Replace(firmwareGuest(t, "dom-nvram"), "</os>", "</os><features><acpi/></features>",
		1), "</type>", fmt.Sprintf(`</type><loader readonly="yes" type="pflash">%s</loader><nvram template="%s">%s</nvram>`,
		b.image("firmware", 1<<20), b.image("template", 1<<16), nvram), 1)
	b.must(definition.Start(b.ctx, b.h, text))
	i := b.look("dom-nvram")
	b.must(b.h.Destroy(b.ctx, i.Name))
	b.must(b.h.WithDomain(b.ctx, i.Name, "undefine", func(d *libvirt.Domain) error {
		return d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_NVRAM)
	}))
	s := b.standby(i.XML)
	if _, err := os.Stat(nvram); err != nil {
		t.Errorf("got %v, want a file with the standby's UEFI variables", err)
	}
	b.must(s.Discard())
	if _, err := os.Stat(nvram); err == nil || len(definition.Recorded(b.h)) > 0 {
		t.Errorf("got %v for the file and the records %q, want both to be removed", err, definition.Recorded(b.h))
	}

	s = b.standby(i.XML)
	const another = "dom-nvram-new"
	b.must(b.h.Define(b.ctx, b.changed(i.XML, func(d *libvirtxml.Domain) {
		d.Name, d.UUID = another, "6f1e0a4c-98f6-40c2-bc7a-8ceeb54e746e"
	})))
	defer b.h.WithDomain(b.ctx, another, "undefine", func(d *libvirt.Domain) error {
		return d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_NVRAM)
	})
	b.must(s.Discard())
	if _, err := os.Stat(nvram); err != nil {
		t.Errorf("got %v after Discard, want the new guest's UEFI variables to be kept", err)
	}

	b.must(definition.Start(b.ctx, b.h, i.XML))
	b.must(definition.Record(b.ctx, b.h, i.Name))
	b.must(b.h.Destroy(b.ctx, i.Name))
	if gone, err := definition.UndefineFormer(b.ctx, b.h, i.Name, i.UUID); err != nil || !gone {
		t.Errorf("got gone = %v (%v) for the former definition, want true", gone, err)
	}
	if _, err := os.Stat(nvram); err != nil {
		t.Errorf("got %v after UndefineFormer, want the other guest's UEFI variables to be kept", err)
	}
}
