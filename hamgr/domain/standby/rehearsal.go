package standby

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"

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
	for path, text := range map[string]string{"name": rehearsalName, "uuid": rehearsalUUID, "on_crash": "destroy"} {
		if e := t.FindElement(path); e != nil {
			e.SetText(text)
		}
	}
	if t.FindElement("hwuuid") == nil { // libvirt requires this entry to match <hwuuid>, or else <uuid>.
		t.FindElement("sysinfo/system/entry[@name='uuid']").NotNil().SetText(rehearsalUUID)
	}
	t.FindElement("os/varstore").NotNil().CreateAttr("path", filepath.Join(spec.Dir, "variables.json"))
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
	t.DoNotAwaitState() // isolate would refuse the standby's arguments.
	if err := isolate(t); err != nil {
		return t, err
	}
	if !spec.Boot {
		t.AwaitState()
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
