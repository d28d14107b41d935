package standby

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// A rehearsal is a copy of a guest that runs beside its standby. It has another name and UUID, and shares nothing with the guest: no
// network, no file that it writes to, no port and no device of the host.

// rehearsalName and rehearsalUUID are the same for all guests: a host has one rehearsal at a time, and libvirt keeps a log for each name.
const (
	rehearsalName = "hamgr-rehearsal"
	rehearsalUUID = "68616d67-722d-4265-a865-617273616c00"
)

// RehearsalSpec says what to start. The disks of Spec are empty qcow2 overlays.
type RehearsalSpec struct {
	Spec
	Boot   bool   // from its disks; otherwise it waits for its state
	Socket string // of the NBD server with the disks under the overlays, by target
	Dir    string // for its UEFI variables
}

// Rehearsal is such a copy. It is paused until Activate or Run.
type Rehearsal struct {
	*Standby
	Network *hostnet.Isolated
}

// Rehearse starts one. Nothing is left behind after an error; otherwise End is due.
func Rehearse(ctx context.Context, h *virt.Host, spec RehearsalSpec) (*Rehearsal, error) {
	token := rand.Text()
	t, err := rehearsalTree(ctx, spec, token)
	if err != nil {
		return nil, err
	}
	def, err := t.Domain()
	if err != nil {
		return nil, err
	}
	if err := prepareDisks(ctx, h, def, spec.Spec); err != nil {
		return nil, err
	}
	if err := h.ChownToQEMU(ctx, def, []string{spec.Socket}); err != nil {
		return nil, err
	}
	if spec.Boot {
		if err := putAllBeside(ctx, h, def, spec.Spec); err != nil {
			return nil, errors.Join(err, removeRehearsalTPM())
		}
	}
	r := &Rehearsal{Standby: startStandby(ctx, h, def, token, t.String())}
	nics := r.NICs
	r.NICs = nil // they are none of this host's network
	if err = r.started(ctx, nil); err == nil {
		r.Network, err = hostnet.Isolate(nics)
	}
	if err == nil && !spec.Boot {
		err = r.ready(ctx, spec.QEMUVersion, def, nil)
	}
	if err != nil {
		return nil, errors.Join(err, r.End())
	}
	return r, nil
}

// Run lets one boot.
func (r *Rehearsal) Run(ctx context.Context) error { return r.host.Resume(ctx, r.Name) }

// End leaves nothing of it in libvirt.
func (r *Rehearsal) End() error {
	r.active = false // it never is the guest
	err := r.Discard()
	if r.Network != nil {
		r.Network.Close()
	}
	return errors.Join(err, removeRehearsalTPM())
}

// removeRehearsalTPM removes a copy of the guest's secrets, which not all versions of libvirt do.
func removeRehearsalTPM() error { return os.RemoveAll(filepath.Join(guestxml.TPMDir, rehearsalUUID)) }

func rehearsalTree(ctx context.Context, spec RehearsalSpec, token string) (t guestxml.Tree, err error) {
	if t, err = bootTree(ctx, spec.Spec); err != nil {
		return t, err
	}
	if !spec.Boot {
		_, text, err := standbyXML(ctx, spec.Spec, token)
		if err != nil {
			return t, err
		}
		if t, err = guestxml.ReadTree(text); err != nil {
			return t, err
		}
	}
	t.SetOwn(virt.MarkNamespace, (&virt.Mark{Token: token, State: virt.MarkWaiting, Moves: true, Rehearsal: true, Original: etree.NewElement("original")}).Element())
	useOnDemandMemory(t)
	for path, text := range map[string]string{"name": rehearsalName, "uuid": rehearsalUUID, "sysinfo/system/entry[@name='uuid']": rehearsalUUID, "on_crash": "destroy"} {
		if e := t.FindElement(path); e != nil {
			e.SetText(text)
		}
	}
	if nvram := t.FindElement("os/nvram"); nvram != nil {
		nvram.Child = nil
		nvram.RemoveAttr("type")
		nvram.SetText(filepath.Join(spec.Dir, "variables"))
	}
	for _, disk := range t.Devices("disk") {
		if target := disk.SelectElement("target").NotNil().SelectAttrValue("dev", ""); spec.Disks[target].Path != "" {
			guestxml.Put(disk, "backingStore", exported(spec.Socket, target))
		}
	}
	if err := unplugHost(t); err != nil {
		return t, err
	}
	nameTaps(t)
	return t, nil
}

// exported is a backing image that an NBD server has.
func exported(socket, name string) *etree.Element {
	e := etree.NewElement("backingStore")
	e.CreateAttr("type", "network")
	e.CreateElement("format").CreateAttr("type", "raw")
	source := e.CreateElement("source")
	source.CreateAttr("protocol", "nbd")
	source.CreateAttr("name", name)
	host := source.CreateElement("host")
	host.CreateAttr("transport", "unix")
	host.CreateAttr("socket", socket)
	e.CreateElement("backingStore")
	return e
}

// unplugHost takes away each way from the guest's devices to the outside. What the guest itself sees of a device stays, as its state has to fit.
func unplugHost(t guestxml.Tree) error {
	for _, arg := range t.FindElements("commandline/arg") {
		if value := arg.SelectAttrValue("value", ""); slices.Contains([]string{"-netdev", "-nic", "-net", "-drive", "-blockdev", "-chardev", "-fsdev", "-virtfs"}, value) {
			return fmt.Errorf("%w: its definition passes the argument %s to QEMU", ErrNotIsolated, value)
		}
	}
	for _, e := range t.SelectElement("devices").NotNil().ChildElements() {
		switch kind := e.SelectAttrValue("type", ""); e.Tag {
		case "interface":
			if kind == "hostdev" {
				e.Remove()
			}
			e.CreateAttr("type", "ethernet")
			e.RemoveAttr("trustGuestRxFilters")
			remove(e, "source", "target", "virtualport", "vlan", "port", "filterref", "script", "downscript", "bandwidth", "ip", "route", "portForward", "backend", "teaming")
		case "serial", "parallel", "console", "channel", "redirdev", "smartcard":
			unplugPort(e, kind)
		case "graphics":
			unplugDisplay(e, kind)
		case "vsock":
			remove(e, "cid")
			e.CreateElement("cid").CreateAttr("auto", "yes")
		case "audio":
			if kind != "spice" {
				e.CreateAttr("type", "none")
				e.Child = nil
			}
		case "tpm":
			if backend := e.SelectElement("backend").NotNil(); backend.SelectAttrValue("type", "") == "emulator" {
				remove(backend, "source")
			} else {
				e.Remove()
			}
		case "input":
			if kind == "passthrough" || kind == "evdev" {
				e.Remove()
			}
		case "hostdev", "filesystem", "shmem", "lease", "pstore":
			e.Remove()
		case "memory":
			if e.FindElement("source/path") != nil {
				return fmt.Errorf("%w: part of its memory is backed by a host file", ErrNotIsolated)
			}
		}
	}
	return nil
}

// ErrNotIsolated says that a copy of the guest could reach what belongs to the guest.
var ErrNotIsolated = errors.New("a test copy of it cannot be isolated")

// unplugPort keeps the channel of the guest's agent, for which libvirt makes a socket of its own.
func unplugPort(e *etree.Element, kind string) {
	agent := e.Tag == "channel" && e.FindElement("target[@name='org.qemu.guest_agent.0']") != nil && kind == "unix"
	if remove(e, "log"); slices.Contains([]string{"spicevmc", "spiceport", "qemu-vdagent", ""}, kind) {
		return
	}
	if remove(e, "source", "protocol"); !agent && kind != "pty" {
		e.CreateAttr("type", "null")
	}
}

// unplugDisplay leaves SPICE without a port, as devices of the guest depend on it.
func unplugDisplay(e *etree.Element, kind string) {
	if kind != "spice" && kind != "vnc" {
		return
	}
	for _, name := range []string{"port", "tlsPort", "websocket", "autoport", "listen", "socket"} {
		e.RemoveAttr(name)
	}
	remove(e, "listen")
	e.CreateElement("listen").CreateAttr("type", "none")
}

func remove(parent *etree.Element, names ...string) {
	for _, e := range parent.ChildElements() {
		if slices.Contains(names, e.Tag) {
			e.Remove()
		}
	}
}
