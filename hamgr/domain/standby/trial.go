package standby

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"net"
	"os"
	"path/filepath"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/nameuuid"
)

// A trial is a temporary, paused copy of a guest that shows whether this host could run it.

// Try starts a standby, checks its RAM blocks and discards it. This finds the problems that only libvirt and QEMU can
// detect, such as missing modules, ports in use, permissions and hooks that reject the guest. It allocates no memory
// for the guest.
func Try(ctx context.Context, h *virt.Host, spec Spec, blocks []apiv1.Block) error {
	guest, err := trialGuest(ctx, h, spec)
	if err != nil {
		return err
	}
	defer removeTrialTPM(guest.UUID)
	spec.trial = true
	s, err := Prepare(ctx, h, spec)
	if err != nil {
		return unlessInconclusive(h, guest.Name, err)
	}
	return errors.Join(s.Takes(ctx, blocks), s.Discard())
}

// TryBoot is Try for a guest that would be booted. It leaves out what it would take away from other guests: huge pages,
// locked memory and host devices, which preflight checks instead. It also leaves out the TPM, whose state arrives with
// the disks.
func TryBoot(ctx context.Context, h *virt.Host, spec Spec) error {
	guest, err := trialGuest(ctx, h, spec)
	if err != nil {
		return err
	}
	token := rand.Text()
	d, text, err := bootTrial(ctx, h, spec, token)
	if err != nil {
		return err
	}
	if err := prepareDisks(ctx, h, d, spec); err != nil {
		return err
	}
	if err := checkFirmwarePaths(ctx, h, guest); err != nil {
		return err
	}
	if err := definition.RecordNVRAM(h, d); err != nil {
		return err
	}
	return unlessInconclusive(h, guest.Name, startAndDiscard(ctx, h, d, token, text))
}

// unlessInconclusive returns the error of a trial, or nil if it only lacked something that a hook may provide for the
// guest. A hook that goes by the guest's name prepares nothing for a trial.
func unlessInconclusive(h *virt.Host, guest string, err error) error {
	if !errors.As(err, &missingError{}) || !preflight.HasHooks() {
		return err
	}
	h.Log.Info("the test start is inconclusive, because a hook may provide what it lacked", "domain", guest, "err", err)
	return nil
}

// trialGuest returns the definition of the guest itself. The error is virt.ErrBusy if the guest's name is in use here,
// because a trial would fail on the ports and files of that domain.
func trialGuest(ctx context.Context, h *virt.Host, spec Spec) (*libvirtxml.Domain, error) {
	guest, err := guestxml.Parse(spec.XML)
	if err != nil {
		return nil, err
	}
	return guest, h.CheckNameFree(ctx, guest)
}

// makeTrial replaces everything by which a hook could mistake a trial for the guest: its name, UUID and MAC addresses.
// The same guest always gets the same name, because libvirt keeps a log for each name.
func makeTrial(t guestxml.Tree) {
	guest := t.SelectElement("uuid").NotNil().Text()
	renameAsTest(t, virt.TrialName(guest), trialUUID(guest))
	for _, mac := range t.FindElements("devices/interface/mac") {
		sum := sha256.Sum256([]byte(mac.SelectAttrValue("address", "")))
		mac.CreateAttr("address", "02:"+net.HardwareAddr(sum[:5]).String()) // locally administered
	}
}

func trialUUID(guest string) string {
	return nameuuid.New(nameuuid.OID, virt.TrialName(guest))
}

// removeTrialTPM removes the empty TPM state that some versions of libvirt leave behind. The next trial would reuse it.
func removeTrialTPM(guest string) { _ = os.RemoveAll(filepath.Join(guestxml.TPMDir, trialUUID(guest))) }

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
	makeTrial(t)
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
