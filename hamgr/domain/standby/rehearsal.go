package standby

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// All rehearsals have the same name and UUID. A host runs only one at a time, and libvirt keeps a log for each name.
const (
	rehearsalName = virt.RehearsalName
	rehearsalUUID = "68616d67-722d-4265-a865-617273616c00"
)

// RehearsalSpec describes a rehearsal. The Disks of its Spec are empty qcow2 overlays.
type RehearsalSpec struct {
	Spec
	Boot   bool   // boot from the disks instead of waiting for a restore
	Socket string // of the NBD server that exports the overlays' backing images, by target
	Dir    string // for the copy's UEFI variables
}

// Rehearsal is a copy of a guest that runs next to the standby. It shares nothing with the guest: no name, network,
// writable file, port or host device. It is paused until Activate or Run is called.
type Rehearsal struct {
	*Standby
	Network *hostnet.Isolated
}

// Rehearse starts a rehearsal, which the caller must stop with End. Nothing is left behind after an error. The error
// is ErrNotIsolated if the guest has a device that cannot be isolated.
func Rehearse(ctx context.Context, h *virt.Host, spec RehearsalSpec) (*Rehearsal, error) {
	token := rand.Text()
	def, text, err := render(rehearsalTree(ctx, h, spec, token))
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
		if err := installFirmware(ctx, h, def, spec.Spec); err != nil {
			return nil, errors.Join(err, removeRehearsalTPM())
		}
	}

	r := &Rehearsal{Standby: startStandby(ctx, h, def, token, text)}
	if err := r.setUp(ctx, spec, def); err != nil {
		return nil, errors.Join(err, r.End())
	}
	return r, nil
}

// setUp waits for the rehearsal's QEMU, isolates its network, and makes it wait for its state unless it boots.
func (r *Rehearsal) setUp(ctx context.Context, spec RehearsalSpec, def *libvirtxml.Domain) (err error) {
	nics := r.NICs
	r.NICs = nil // The taps move to an isolated network, where Standby must not touch them.
	if err := r.awaitStart(ctx, nil); err != nil {
		return err
	}
	r.guestScore = nil // A rehearsal stays expendable while it runs.
	r.lowerPriority(ctx)

	r.Network, err = hostnet.Isolate(nics)
	if err != nil || spec.Boot {
		return err
	}
	return r.listenForRestore(ctx, spec.QEMUVersion, def, nil)
}

// Run boots a rehearsal that was started with RehearsalSpec.Boot.
func (r *Rehearsal) Run(ctx context.Context) error { return r.host.Resume(ctx, r.Name) }

// End destroys the rehearsal, its network and its TPM state.
func (r *Rehearsal) End() error {
	r.active = false // Discard would spare an activated standby.
	err := r.Discard()
	if r.Network != nil {
		r.Network.Close()
	}
	return errors.Join(err, removeRehearsalTPM())
}

// removeRehearsalTPM removes the copy of the guest's secrets, which some versions of libvirt leave behind.
func removeRehearsalTPM() error { return os.RemoveAll(filepath.Join(guestxml.TPMDir, rehearsalUUID)) }
