package standby

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/beevik/etree"
	"github.com/google/uuid"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// A trial is a temporary, paused copy of a guest that shows whether this host could run it.

// Try starts a standby, checks its RAM blocks and discards it. This finds the problems that only libvirt and QEMU can
// detect, such as missing modules, ports in use, permissions and hooks that reject the guest. It allocates no memory
// for the guest.
func Try(ctx context.Context, h *virt.Host, spec Spec, blocks []apiv1.Block) error {
	spec.trial = true
	s, err := Prepare(ctx, h, spec)
	if err != nil {
		return err
	}
	return errors.Join(s.Takes(ctx, blocks), s.Discard())
}

// TryBoot is Try for a guest that would be booted. It leaves out what it would take away from other guests: huge pages,
// locked memory and host devices, which preflight checks instead. It also leaves out the TPM, whose state arrives with
// the disks.
func TryBoot(ctx context.Context, h *virt.Host, spec Spec) error {
	token := rand.Text()
	d, text, err := bootTrial(ctx, h, spec, token)
	if err != nil {
		return err
	}
	if err := prepareDisks(ctx, h, d, spec); err != nil {
		return err
	}
	if err := definition.RecordNVRAM(h, d); err != nil {
		return err
	}
	return startAndDiscard(ctx, h, d, token, text)
}

// startAndDiscard checks that libvirt can start a definition, without letting it run.
func startAndDiscard(ctx context.Context, h *virt.Host, d *libvirtxml.Domain, token, text string) error {
	s := startStandby(ctx, h, d, token, text)
	return errors.Join(s.awaitStart(ctx, map[string]bool{}), s.Discard())
}

// bootTrial returns the definition for TryBoot.
func bootTrial(ctx context.Context, h *virt.Host, spec Spec, token string) (*libvirtxml.Domain, string, error) {
	t, err := bootTree(ctx, h, spec)
	d, _, err := render(t, err)
	if err != nil {
		return nil, "", err
	}
	if err := preflight.CheckUSBDevices(d).Err(); err != nil {
		return nil, "", err
	}
	// The replica of the UEFI variables has the right size, which this host's template may not have.
	file := spec.Beside[image.NVRAMTarget]
	if file != "" && guestxml.VariablesFile(d) != "" && d.OS.NVRam.Format != "qcow2" {
		guestxml.Put(t.SelectElement("os"), "nvram", guestxml.Build("nvram", &libvirtxml.DomainNVRam{NVRam: file}))
	}
	mark := temporaryMark(token)
	mark.Original = virt.OriginalOf(t)
	virt.SpareOutputFiles(t, mark.Original)
	t.SetOwn(virt.MarkNamespace, mark.Element())
	titleAsTest(t)
	useOnDemandMemory(t)
	nameTaps(t, nil)
	removeAll(t.Element, "devices/tpm")
	for i, e := range t.Devices("hostdev") {
		if dev := d.Devices.Hostdevs[i]; dev.SubsysPCI != nil || dev.SubsysUSB != nil || dev.SubsysMDev != nil {
			e.Remove()
		}
	}
	return render(t, nil)
}

// TryRestored checks that libvirt and QEMU can start a definition with restored images, which are given by target. The
// guest itself may be running, because the paused trial has another name and is isolated like a rehearsal. It has no
// networks, firmware or TPM; preflight.CheckBoot covers those. The error is ErrNotIsolated if no trial is possible.
func TryRestored(ctx context.Context, h *virt.Host, xml string, images map[string]string) error {
	d, text, err := render(restoreTrialTree(xml, images))
	if err != nil {
		return err
	}
	if err := h.ChownToQEMU(ctx, d, slices.Collect(maps.Values(images))); err != nil {
		return err
	}
	ctx, cancel := virt.WhileProgressing(ctx, d.Name, libvirtTimeout)
	defer cancel()
	return h.WithConnection(ctx, "test the restored definition", func(c *libvirt.Connect) error {
		// libvirt destroys the trial if this process is killed.
		trial, err := c.DomainCreateXML(text, libvirt.DOMAIN_START_PAUSED|libvirt.DOMAIN_START_AUTODESTROY)
		if err != nil {
			return explainStartError(err)
		}
		return errors.Join(trial.Destroy(), trial.Free())
	})
}

func restoreTrialTree(xml string, images map[string]string) (guestxml.Tree, error) {
	t, err := guestxml.ReadTree(xml)
	if err != nil {
		return t, err
	}
	// The same guest always gets the same name, because libvirt keeps a log for each name.
	id := uuid.NewSHA1(uuid.NameSpaceOID, []byte(t.FindElement("uuid").NotNil().Text())).String()
	makeRehearsal(t, rand.Text(), "hamgr-rollback-"+id[:8], id)
	t.SelectElement("os").NotNil().RemoveAttr("firmware")
	removeAll(t.Element, "os/firmware", "os/loader", "os/nvram", "os/varstore", "sysinfo/system/entry[@name='uuid']",
		"devices/tpm", "devices/interface")
	for _, disk := range t.Devices("disk") {
		if images[virt.TargetDev(disk)] == "" && disk.SelectElement("readonly") == nil { // The guest may be using it.
			disk.Remove()
		}
	}
	return t, isolate(t)
}

// tuneTrials serializes the trials, which share a directory.
var tuneTrials sync.Mutex

// TryTuned checks that QEMU starts with the devices of a tuned definition. The guest may be running meanwhile, because
// the trial has its own name, no network and an empty disk.
func TryTuned(ctx context.Context, h *virt.Host, text string) error {
	tuneTrials.Lock()
	defer tuneTrials.Unlock()
	dir := filepath.Join(h.Images.Own, "tuning")
	if err := os.RemoveAll(dir); err != nil { // An earlier process may have left it behind.
		return err
	}
	if err := os.MkdirAll(dir, 0o711); err != nil { // QEMU's user must be able to traverse it.
		return err
	}
	defer os.RemoveAll(dir)
	empty, token := filepath.Join(dir, "empty.raw"), rand.Text()
	if err := os.WriteFile(empty, make([]byte, 1<<20), 0o600); err != nil {
		return err
	}
	d, trial, err := tuneTrial(text, empty, token)
	if err == nil {
		err = h.ChownToQEMU(ctx, d, []string{empty})
	}
	if err != nil {
		return err
	}
	return startAndDiscard(ctx, h, d, token, trial)
}

// tuneTrial reduces a definition to the CPU, the machine type and the kinds of devices that hamgr tune changes. Every
// virtio disk uses the image at emptyDisk.
func tuneTrial(text, emptyDisk, token string) (*libvirtxml.Domain, string, error) {
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return nil, "", err
	}
	titleAsTest(t)
	removeAll(t.Element,
		"name", "uuid", "memtune", "numatune", "cputune", "blkiotune", "resource", "launchSecurity", "sysinfo")
	id := uuid.NewString()
	t.CreateElement("name").SetText("hamgr-trial-" + id[:8])
	t.CreateElement("uuid").SetText(id)
	t.SetOwn(virt.MarkNamespace, temporaryMark(token).Element())
	useOnDemandMemory(t)
	firmware := t.SelectElement("os").NotNil() // The trial does not boot.
	firmware.RemoveAttr("firmware")
	keepChildren(firmware, "type")
	keepChildren(t.SelectElement("devices").NotNil(),
		"emulator", "controller", "video", "memballoon", "rng", "disk", "interface")
	for _, disk := range t.Devices("disk") {
		if disk.FindElement("target[@bus='virtio']") == nil {
			disk.Remove()
			continue
		}
		image.SetSource(disk, image.Image{Path: emptyDisk, Format: "raw"}, image.Image{})
		guestxml.Put(disk, "readonly", etree.NewElement("readonly")) // Only read-only disks can share an image.
	}
	for _, n := range t.Devices("interface") {
		if err := isolateInterface(n); err != nil {
			return nil, "", err
		}
	}
	return render(t, nil)
}
