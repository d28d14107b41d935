package definition

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// hamgr tune replaces elements of a guest's definition. It notes what was there and what is there now in the metadata, which go with the guest to other
// hosts, and takes back only what still says what it has written.

// Tuning is what is done with a definition.
type TuneMode int

// The kinds of Tuning.
const (
	TunePreview TuneMode = iota // it is only said what would be changed
	TuneApply                   //
	TuneUndo                    // what was changed is taken back
)

// Trial starts QEMU with a definition and stops it again. It is implemented by standby.TryTuned.
type Trial func(ctx context.Context, h *virt.Host, xml string) error

// Tune changes a guest's definition so that its pauses are shorter from its next start on. Percent is the share of its present ones that this saves.
// Errors: ErrNoDomain; libvirt's own.
func Tune(ctx context.Context, h *virt.Host, name string, how TuneMode, try Trial) (t apiv1.Tuning, percent int, err error) {
	var text string
	var runs *libvirtxml.Domain
	err = h.WithDomain(ctx, name, "read the definition of", func(d *libvirt.Domain) error {
		if defined, err := d.IsPersistent(); err != nil {
			return err
		} else if !defined {
			return errors.New("it is a transient domain; make it persistent with virsh define")
		}
		if text, err = virt.DomainXML(d, libvirt.DOMAIN_XML_INACTIVE|libvirt.DOMAIN_XML_SECURE); err != nil {
			return err
		}
		if t.Running, err = d.IsActive(); err != nil {
			return err
		}
		runs, err = virt.ParseDomain(d, 0) // or would, if it is off
		return err
	})
	t.Domain = name
	if err != nil {
		return t, 0, err
	}
	better := ""
	switch how {
	case TuneUndo:
		better, t.Changes, t.Left, err = guestxml.UntunedXML(text)
	case TuneApply:
		better, err = tuned(ctx, h, text, &t, try)
	default:
		better, t.Changes, err = guestxml.TunedXML(text, func(string) bool { return true })
	}
	if err == nil && how != TunePreview && better != text {
		err = h.Redefine(ctx, name, text, better)
		t.Done = err == nil && len(t.Changes) > 0
	}
	if err != nil {
		return t, 0, err
	}
	more, percent := guestxml.Better(runs)
	t.Waits = more > len(t.LeftOut) && len(t.Changes) == 0
	if !guestxml.IsWindows(runs) {
		t.Advice = guestxml.MoreInFlight
	}
	return t, percent, nil
}

// tuned is a definition with the changes that this host's QEMU takes: versions of QEMU differ in the properties of their devices, and a guest with one that is
// not there does not start. The result has been tried. A trial takes seconds, so the search begins at the end, where the arguments for QEMU are.
func tuned(ctx context.Context, h *virt.Host, text string, t *apiv1.Tuning, try Trial) (better string, err error) {
	if better, t.Changes, err = guestxml.TunedXML(text, func(string) bool { return true }); err != nil || len(t.Changes) == 0 {
		return better, err
	}
	var wanted []string
	for _, c := range t.Changes {
		wanted = append(wanted, c.What)
	}
	wanted = slices.Compact(wanted)
	for n, refusal := len(wanted), error(nil); ; { // refusal is QEMU's answer to one change more than n
		if better, t.Changes, err = guestxml.TunedXML(text, func(what string) bool { return slices.Contains(wanted[:n], what) }); err != nil {
			return "", err
		}
		switch err := try(ctx, h, better); {
		case err != nil && ctx.Err() != nil: // that says nothing about a change
			return "", fmt.Errorf("the changes could not be tested; try again when the host is less busy: %w", err)
		case err != nil && n == 0:
			return "", fmt.Errorf("the changes cannot be tested, because QEMU does not start with the current definition either: %w", err)
		case err != nil:
			n, refusal = n-1, err
			continue
		}
		if n < len(wanted) {
			t.LeftOut = append(t.LeftOut, apiv1.LeftOut{What: wanted[n], Why: refusal.Error()})
			wanted = slices.Delete(wanted, n, n+1)
		}
		if n == len(wanted) {
			return better, nil
		}
		n = len(wanted)
	}
}
