package domain

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
)

// Boot defines a guest of another host with copies of its disks, and starts it. Its NICs are nil if libvirt does not say in time which it has.
// The guest is not paused for a moment: it would stay so if this process ended then. Errors: ErrBusy; ErrUnknownXML; libvirt's own. After any
// but ErrBusy, EndBooted is due.
func (h *Host) Boot(ctx context.Context, spec StandbySpec) ([]NIC, error) {
	d, text, err := bootXML(ctx, spec)
	if err != nil {
		return nil, err
	}
	if err := h.prepare(ctx, d, spec); err != nil {
		return nil, err
	}
	_, err = h.Inspect(ctx, d.Name)
	made := errors.Is(err, ErrNoDomain)
	if err != nil && !made {
		return nil, err
	}
	if err := h.Define(ctx, text); err != nil {
		return nil, err
	}
	if err := h.putAllBeside(ctx, d, spec); err != nil {
		return nil, err
	}
	err = h.start(ctx, d.Name, libvirt.DOMAIN_START_FORCE_BOOT) // what libvirt may have saved of its memory here is old
	if hasCode(err, libvirt.ERR_OPERATION_INVALID) {
		return nil, fmt.Errorf("%w: %w", ErrBusy, err) // somebody has started it in this moment
	}
	if err != nil {
		return nil, notStarted(err)
	}
	_ = h.on(ctx, d.Name, "read the definition of", func(d *libvirt.Domain) error { return h.noteDefinition(d, made) }) // as settle does
	for {
		i, err := h.Inspect(ctx, d.Name)
		switch {
		case err == nil:
			return append([]NIC{}, i.NICs...), nil
		case ctx.Err() != nil:
			return nil, nil
		}
		time.Sleep(pollEvery)
	}
}

// putAllBeside does nothing for a guest that has nothing beside its disks, or whose checkpoints had it, which are gone.
func (h *Host) putAllBeside(ctx context.Context, d *libvirtxml.Domain, spec StandbySpec) error {
	switch {
	case spec.Firmware != nil:
		return h.putFirmware(ctx, d, *spec.Firmware)
	case len(spec.Beside) > 0:
		return h.putBeside(ctx, d, spec.Beside)
	}
	return nil
}

// bootXML is a guest's definition in its user's words, but for its disks.
func bootXML(ctx context.Context, spec StandbySpec) (*libvirtxml.Domain, string, error) {
	t, err := bootTree(ctx, spec)
	if err != nil {
		return nil, "", err
	}
	d, err := t.Domain()
	return d, t.String(), err
}

func bootTree(ctx context.Context, spec StandbySpec) (guestxml.Tree, error) {
	text, err := plainXML(spec.XML)
	if err != nil {
		return guestxml.Tree{}, err
	}
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return t, err
	}
	t.RemoveAttr("id")
	withoutMissing(t)
	return t, useReplicas(ctx, t, spec)
}

// EndBooted ends a guest that Boot may have started, and returns when nothing of it runs.
func (h *Host) EndBooted(ctx context.Context, name, uuid string) error {
	return h.end(ctx, name, func(d *libvirt.Domain) (bool, error) { // Destroy waits for a start that is under way
		id, err := d.GetUUIDString()
		return id == uuid, err
	})
}

// Try starts a standby and ends it. Much of what a guest needs only libvirt and QEMU know: modules, addresses and ports to listen at, CPUs, rights, what a hook
// says. It takes as long as the start of a QEMU; the guest's memory takes no room. Errors: those of PrepareStandby.
func (h *Host) Try(ctx context.Context, spec StandbySpec, blocks []client.Block) error {
	spec.trial = true
	s, err := h.PrepareStandby(ctx, spec)
	if err != nil {
		return err
	}
	return errors.Join(s.Takes(ctx, blocks), s.Discard())
}

// TryBoot starts a guest as Boot would, but paused, and ends it. What that would take away from others is left out: locked and huge pages, and devices of
// this host. Whether these are there and free, StartMisfits says. So is the TPM, whose state comes with the disks. Errors: ErrBusy; ErrUnknownXML; libvirt's own.
func (h *Host) TryBoot(ctx context.Context, spec StandbySpec) error {
	token := rand.Text()
	d, text, err := bootTrial(ctx, spec, token)
	if err != nil {
		return err
	}
	if err := h.prepare(ctx, d, spec); err != nil {
		return err
	}
	if err := h.noteNVRAM(d); err != nil {
		return err
	}
	s := h.startStandby(ctx, d, token, text)
	return errors.Join(s.started(ctx, map[string]bool{}), s.Discard())
}

// bootTrial is the definition with which Boot would start a guest, as that of a standby: CleanStale ends what an earlier process has left of it.
func bootTrial(ctx context.Context, spec StandbySpec, token string) (*libvirtxml.Domain, string, error) {
	t, err := bootTree(ctx, spec)
	if err != nil {
		return nil, "", err
	}
	d, err := t.Domain()
	if err != nil {
		return nil, "", err
	}
	if list := usbMisfits(sysfs, d); len(list) > 0 {
		return nil, "", errors.New(strings.Join(list, "; "))
	}
	if file := spec.Beside[Variables]; file != "" && guestxml.VariablesFile(d) != "" && d.OS.NVRam.Format != "qcow2" {
		guestxml.Put(t.SelectElement("os"), "nvram", guestxml.Build("nvram", &libvirtxml.DomainNVRam{NVRam: file})) // of the size that the guest's have
	}
	t.SetOwn(markSpace, (&mark{Token: token, State: markWaiting, Moves: true, original: originalOf(t)}).element()) // it never is the guest
	keepLogs(t)
	guestxml.Put(t.Element, "memoryBacking", guestxml.Build("memoryBacking", onDemand()))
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

// Beside its disks a guest keeps its firmware's variables (UEFI), in a file that QEMU has as a flash memory, and the state of its emulated
// TPM, in a file that swtpm replaces. Checkpoints have both. A guest that is booted elsewhere needs them, too: its firmware would not know what
// to boot, and its TPM would have none of its secrets. For the backup each is one more disk, with a name that libvirt takes for none.
const (
	Variables = "nvram"
	TPMState  = "tpm"
)

// IsBeside says that a target is no disk for the guest.
func IsBeside(target string) bool { return target == Variables || target == TPMState }

// flashDevice is QEMU's name of the memory with a firmware's variables. The one with the firmware is number 0.
const flashDevice = "/machine/system.flash1"

// Beside is what a guest that runs here keeps beside its disks. QEMU has no node for the state of a TPM: that comes last.
func (h *Host) Beside(ctx context.Context, i Info) (list []Disk, err error) {
	d := i.Domain
	if guestxml.VariablesFile(d) != "" {
		drives, err := h.drives(ctx, i.Name)
		if err != nil {
			return nil, err
		}
		in, ok := drives[flashDevice]
		if !ok {
			return nil, fmt.Errorf("QEMU did not report where it stores the firmware variables of %s", i.Name)
		}
		list = append(list, Disk{Target: Variables, Size: in.Image.Size, Allocated: in.Image.Size, Node: in.Node, Image: Image{Path: in.Image.File, Format: in.Image.Format}})
	}
	if file := guestxml.TPMFile(guestxml.TPMDir, d); file != "" {
		list = append(list, Disk{Target: TPMState, Size: wire.FileDisk, Allocated: wire.FileDisk, Image: Image{Path: file, Format: "raw"}})
	}
	return list, nil
}

// secretMisfits: the state of a TPM may be encrypted, with a secret that libvirt has to have on each host.
func secretMisfits(c *libvirt.Connect, d *libvirtxml.Domain) ([]string, error) {
	t := guestxml.EmulatedTPM(d)
	if t == nil || t.Encryption == nil {
		return nil, nil
	}
	s, err := c.LookupSecretByUUIDString(t.Encryption.Secret)
	if err == nil {
		_, err = s.GetValue(0) // it may have none since the host has booted
		s.Free()
	}
	if !hasCode(err, libvirt.ERR_NO_SECRET) && !hasCode(err, libvirt.ERR_NO_SUPPORT) { // a private one tells nobody what it is
		return nil, nil
	}
	return []string{fmt.Sprintf("its libvirt lacks the secret %s, which encrypts the guest's TPM; define it there with the same value (virsh secret-define, virsh secret-set-value)",
		t.Encryption.Secret)}, nil
}

// putBeside puts what the replica of a guest has beside its disks where libvirt looks for it. The guest is defined here: else its files could be
// taken for what is left of one that is gone.
func (h *Host) putBeside(ctx context.Context, d *libvirtxml.Domain, from map[string]string) error {
	if err := h.keepVariables(d); err != nil {
		return fmt.Errorf("set aside the existing firmware variables: %w", err)
	}
	if err := putVariables(d, from[Variables]); err != nil {
		return fmt.Errorf("install the firmware variables: %w", err)
	}
	if err := putTPM(guestxml.TPMFile(guestxml.TPMDir, d), from[TPMState]); err != nil {
		return fmt.Errorf("install the TPM state: %w", err)
	}
	if file := guestxml.VariablesFile(d); file != "" {
		return h.own(ctx, d, []string{file}) // libvirt itself gives the TPM's state to swtpm's user
	}
	return nil
}

// putVariables replaces those that are here of former times.
func putVariables(d *libvirtxml.Domain, from string) error {
	file := guestxml.VariablesFile(d)
	if file == "" {
		return nil
	}
	data, err := os.ReadFile(from)
	if err == nil && d.OS.NVRam.Format == "qcow2" {
		data, err = storage.Qcow2(data)
	}
	if err != nil {
		return err
	}
	return replace(file, data)
}

func putTPM(file, from string) error {
	if file == "" {
		return nil
	}
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := wire.ReadFile(f)
	if err != nil {
		return err
	}
	return replaceTPM(file, data)
}

// replaceTPM replaces all that is here of a TPM. swtpm has two more files beside what a TPM does not forget, for one that only stands still.
func replaceTPM(file string, data []byte) error {
	for _, kind := range []string{"volatilestate", "savestate"} {
		if err := os.Remove(strings.TrimSuffix(file, "permall") + kind); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return replace(file, data)
}

func replace(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o711); err != nil { // QEMU and swtpm have users of their own
		return err
	}
	return durable.Replace(path, data)
}
