package standby

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Boot defines a guest of another host with copies of its disks, and starts it. Its NICs are nil if libvirt does not say in time which it has.
// The guest is not paused for a moment: it would stay so if this process ended then. Errors: ErrBusy; ErrUnknownXML; libvirt's own. After any
// but ErrBusy, EndBooted is due.
func Boot(ctx context.Context, h *virt.Host, spec Spec) ([]virt.NIC, error) {
	d, text, err := bootXML(ctx, spec)
	if err != nil {
		return nil, err
	}
	if err := prepareDisks(ctx, h, d, spec); err != nil {
		return nil, err
	}
	_, err = h.Inspect(ctx, d.Name)
	made := errors.Is(err, virt.ErrNoDomain)
	if err != nil && !made {
		return nil, err
	}
	if err := h.Define(ctx, text); err != nil {
		return nil, err
	}
	if err := putAllBeside(ctx, h, d, spec); err != nil {
		return nil, err
	}
	err = definition.ColdBoot(ctx, h, d.Name)
	if virt.HasCode(err, libvirt.ERR_OPERATION_INVALID) {
		return nil, fmt.Errorf("%w: %w", virt.ErrBusy, err) // somebody has started it in this moment
	}
	if err != nil {
		return nil, notStarted(err)
	}
	_ = h.WithDomain(ctx, d.Name, "read the definition of", func(d *libvirt.Domain) error { return definition.RecordDomain(h, d, made) }) // as settle does
	for {
		i, err := h.Inspect(ctx, d.Name)
		switch {
		case err == nil:
			return append([]virt.NIC{}, i.NICs...), nil
		case ctx.Err() != nil:
			return nil, nil
		}
		time.Sleep(virt.PollInterval)
	}
}

// putAllBeside does nothing for a guest that has nothing beside its disks, or whose checkpoints had it, which are gone.
func putAllBeside(ctx context.Context, h *virt.Host, d *libvirtxml.Domain, spec Spec) error {
	switch {
	case spec.Firmware != nil:
		return definition.InstallFirmware(ctx, h, d, *spec.Firmware)
	case len(spec.Beside) > 0:
		return definition.InstallFirmwareFiles(ctx, h, d, spec.Beside)
	}
	return nil
}

// bootXML is a guest's definition in its user's words, but for its disks.
func bootXML(ctx context.Context, spec Spec) (*libvirtxml.Domain, string, error) {
	t, err := bootTree(ctx, spec)
	if err != nil {
		return nil, "", err
	}
	d, err := t.Domain()
	return d, t.String(), err
}

func bootTree(ctx context.Context, spec Spec) (guestxml.Tree, error) {
	text, err := virt.UserXML(spec.XML)
	if err != nil {
		return guestxml.Tree{}, err
	}
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return t, err
	}
	t.RemoveAttr("id")
	image.EjectMissing(t)
	return t, useReplicas(ctx, t, spec)
}

// EndBooted ends a guest that Boot may have started, and returns when nothing of it runs.
func EndBooted(ctx context.Context, h *virt.Host, name, uuid string) error {
	return h.DestroyIf(ctx, name, func(d *libvirt.Domain) (bool, error) { // Destroy waits for a start that is under way
		id, err := d.GetUUIDString()
		return id == uuid, err
	})
}

// Try starts a standby and ends it. Much of what a guest needs only libvirt and QEMU know: modules, addresses and ports to listen at, CPUs, rights, what a hook
// says. It takes as long as the start of a QEMU; the guest's memory takes no room. Errors: those of PrepareStandby.
func Try(ctx context.Context, h *virt.Host, spec Spec, blocks []apiv1.Block) error {
	spec.trial = true
	s, err := Prepare(ctx, h, spec)
	if err != nil {
		return err
	}
	return errors.Join(s.Takes(ctx, blocks), s.Discard())
}

// TryBoot starts a guest as Boot would, but paused, and ends it. What that would take away from others is left out: locked and huge pages, and devices of
// this host. Whether these are there and free, StartMisfits says. So is the TPM, whose state comes with the disks. Errors: ErrBusy; ErrUnknownXML; libvirt's own.
func TryBoot(ctx context.Context, h *virt.Host, spec Spec) error {
	token := rand.Text()
	d, text, err := bootTrial(ctx, spec, token)
	if err != nil {
		return err
	}
	if err := prepareDisks(ctx, h, d, spec); err != nil {
		return err
	}
	if err := definition.RecordNVRAM(h, d); err != nil {
		return err
	}
	s := startStandby(ctx, h, d, token, text)
	return errors.Join(s.started(ctx, map[string]bool{}), s.Discard())
}

// bootTrial is the definition with which Boot would start a guest, as that of a standby: CleanStale ends what an earlier process has left of it.
func bootTrial(ctx context.Context, spec Spec, token string) (*libvirtxml.Domain, string, error) {
	t, err := bootTree(ctx, spec)
	if err != nil {
		return nil, "", err
	}
	d, err := t.Domain()
	if err != nil {
		return nil, "", err
	}
	if list := preflight.CheckUSBDevices(d); len(list) > 0 {
		return nil, "", errors.New(strings.Join(list, "; "))
	}
	if file := spec.Beside[image.NVRAMTarget]; file != "" && guestxml.VariablesFile(d) != "" && d.OS.NVRam.Format != "qcow2" {
		guestxml.Put(t.SelectElement("os"), "nvram", guestxml.Build("nvram", &libvirtxml.DomainNVRam{NVRam: file})) // of the size that the guest's have
	}
	t.SetOwn(virt.MarkNamespace, (&virt.Mark{Token: token, State: virt.MarkWaiting, Moves: true, Original: virt.OriginalOf(t)}).Element()) // it never is the guest
	keepLogs(t)
	useOnDemandMemory(t)
	nameTaps(t)
	for _, tpm := range t.Devices("tpm") {
		tpm.Remove()
	}
	for i, e := range t.Devices("hostdev") {
		if dev := d.Devices.Hostdevs[i]; dev.SubsysPCI != nil || dev.SubsysUSB != nil || dev.SubsysMDev != nil {
			e.Remove()
		}
	}
	d, err = t.Domain()
	return d, t.String(), err
}

// notStarted is libvirt's reason for a standby that it does not start, with what helps.
func notStarted(err error) error {
	var why libvirt.Error
	if !errors.As(err, &why) {
		return err
	}
	reason := plainly(why.Message)
	if reason == "" {
		return errors.New("QEMU exited there without an error message; see its log in /var/log/libvirt/qemu")
	}
	helps := slices.IndexFunc(remedies, func(r remedy) bool { return strings.Contains(why.Message, r.words) })
	return fmt.Errorf("libvirt or QEMU cannot start it there: %s; %s", reason, remedies[helps].advice)
}

// preamble is what libvirt and QEMU put before the reason.
var preamble = regexp.MustCompile(`^(internal error: )?((process exited while connecting to monitor|QEMU unexpectedly closed the monitor[^:]*): )?(\d{4}-\S+Z )?(qemu-system-\w+: )?`)

// plainly leaves out QEMU's warnings, which come before the reason.
func plainly(message string) string {
	var lines []string
	for line := range strings.Lines(message) {
		if line = strings.TrimSpace(preamble.ReplaceAllString(line, "")); line != "" && !strings.Contains(line, "warning: ") {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "; ")
}

type remedy struct{ words, advice string }

// remedies are what helps, by words of the reason. The first that fits counts.
var remedies = []remedy{
	{"Cannot assign requested address", "the guest listens on an address that only its current host has: use one that all hosts have, such as 0.0.0.0 or 127.0.0.1 (virsh edit), and restart the guest"},
	{"Address already in use", "the guest's port is in use there: stop the program that uses it, or give the guest another port (autoport='yes' for a display) and restart the guest"},
	{"Failed to reserve port", "the guest's port is in use there: stop the program that uses it, or give the guest another port (autoport='yes' for a display) and restart the guest"},
	{"Hook script", "a hook in /etc/libvirt/hooks there rejects the guest: check libvirtd's log for the reason, and fix the hook"},
	{"Perhaps you want to install", "install the same QEMU packages on all hosts"},
	{"not a valid device model", "install the same QEMU packages on all hosts"},
	{"configuration does not support", "install the same QEMU packages on all hosts"},
	{"not supported by this QEMU", "install the same QEMU packages on all hosts"},
	{"Permission denied", "give QEMU's user the same permissions there as on the guest's host"},
	{"ffinity", "the guest is pinned to CPUs that only its current host has: remove <cputune> or the cpuset (virsh edit), and restart the guest"},
	{"", "set that up there as on the guest's host, or remove it from the guest's definition"},
}

// keepLogs: QEMU would empty the files that a guest's console was written to when it ran here.
func keepLogs(t guestxml.Tree) {
	for _, kind := range []string{"serial", "parallel", "console", "channel"} {
		for _, port := range t.Devices(kind) {
			if source := port.SelectElement("source"); source != nil && port.SelectAttrValue("type", "") == "file" {
				source.CreateAttr("append", "on")
			}
		}
	}
}
