package domain

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/beevik/etree"
	"github.com/google/uuid"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
)

// hamgr tune replaces elements of a guest's definition. It notes what was there and what is there now in the metadata, which go with the guest to other
// hosts, and takes back only what still says what it has written.

// Tuning is what is done with a definition.
type Tuning int

// The kinds of Tuning.
const (
	TuneNot  Tuning = iota // it is only said what would be changed
	TuneIt                 //
	TuneBack               // what was changed is taken back
)

// Tune changes a guest's definition so that its pauses are shorter from its next start on. Percent is the share of its present ones that this saves.
// Errors: ErrNoDomain; libvirt's own.
func (h *Host) Tune(ctx context.Context, name string, how Tuning) (t client.Tuning, percent int, err error) {
	var text string
	var runs *libvirtxml.Domain
	err = h.on(ctx, name, "read the definition of", func(d *libvirt.Domain) error {
		if defined, err := d.IsPersistent(); err != nil {
			return err
		} else if !defined {
			return errors.New("it is a transient domain; make it persistent with virsh define")
		}
		if text, err = describe(d, libvirt.DOMAIN_XML_INACTIVE|libvirt.DOMAIN_XML_SECURE); err != nil {
			return err
		}
		if t.Running, err = d.IsActive(); err != nil {
			return err
		}
		runs, err = definition(d, 0) // or would, if it is off
		return err
	})
	t.Domain = name
	if err != nil {
		return t, 0, err
	}
	better := ""
	switch how {
	case TuneBack:
		better, t.Changes, t.Left, err = guestxml.UntunedXML(text)
	case TuneIt:
		better, err = h.tuned(ctx, text, &t)
	default:
		better, t.Changes, err = guestxml.TunedXML(text, func(string) bool { return true })
	}
	if err == nil && how != TuneNot && better != text {
		err = h.redefine(ctx, name, text, better)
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

// readDefinition is that of a guest, to be edited and given to redefine.
func (h *Host) readDefinition(ctx context.Context, name string) (text string, t guestxml.Tree, err error) {
	text, err = ask(ctx, h, name, "read the definition of "+name, func() bool { return false }, func(d *libvirt.Domain) (string, error) {
		return describe(d, libvirt.DOMAIN_XML_INACTIVE|libvirt.DOMAIN_XML_SECURE)
	})
	if err == nil {
		t, err = guestxml.ReadTree(text)
	}
	return text, t, err
}

// redefine replaces a definition that still is what it was when it was read.
func (h *Host) redefine(ctx context.Context, name, was, is string) error {
	return h.do(ctx, "change the definition of "+name, func(c *libvirt.Connect) error {
		return find(c, name, func(d *libvirt.Domain) error {
			now, err := describe(d, libvirt.DOMAIN_XML_INACTIVE|libvirt.DOMAIN_XML_SECURE)
			if err == nil && now != was {
				err = errors.New("its definition was changed concurrently; try again")
			}
			if err != nil {
				return err
			}
			return define(c, is)
		})
	})
}

// tuned is a definition with the changes that this host's QEMU takes: versions of QEMU differ in the properties of their devices, and a guest with one that is
// not there does not start. The result has been tried. A trial takes seconds, so the search begins at the end, where the arguments for QEMU are.
func (h *Host) tuned(ctx context.Context, text string, t *client.Tuning) (better string, err error) {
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
		switch err := h.starts(ctx, better); {
		case err != nil && ctx.Err() != nil: // that says nothing about a change
			return "", fmt.Errorf("the changes could not be tested; try again when the host is less busy: %w", err)
		case err != nil && n == 0:
			return "", fmt.Errorf("the changes cannot be tested, because QEMU does not start with the current definition either: %w", err)
		case err != nil:
			n, refusal = n-1, err
			continue
		}
		if n < len(wanted) {
			t.LeftOut = append(t.LeftOut, client.LeftOut{What: wanted[n], Why: refusal.Error()})
			wanted = slices.Delete(wanted, n, n+1)
		}
		if n == len(wanted) {
			return better, nil
		}
		n = len(wanted)
	}
}

// starts has QEMU start, paused, with the devices of a definition that hamgr tune changes, and ends it. The guest may run meanwhile: the trial has a name of its
// own, no network, and an empty disk.
func (h *Host) starts(ctx context.Context, text string) error {
	h.trials.Lock()
	defer h.trials.Unlock()
	dir := filepath.Join(h.Images.Own, "tuning")
	if err := os.RemoveAll(dir); err != nil { // an earlier process may have left one
		return err
	}
	if err := os.MkdirAll(dir, 0o711); err != nil { // QEMU has a user of its own, and has to pass
		return err
	}
	defer os.RemoveAll(dir)
	empty, token := filepath.Join(dir, "empty.raw"), rand.Text()
	if err := os.WriteFile(empty, make([]byte, 1<<20), 0o600); err != nil {
		return err
	}
	d, trial, err := tuneTrial(text, empty, token)
	if err == nil {
		err = h.own(ctx, d, []string{empty})
	}
	if err != nil {
		return err
	}
	s := h.startStandby(ctx, d, token, trial)
	return errors.Join(s.started(ctx, map[string]bool{}), s.Discard())
}

// tuneTrial is a definition with which QEMU can be tried beside its guest. What is left are the processor, the machine, and the devices of which the changes are.
func tuneTrial(text, disk, token string) (*libvirtxml.Domain, string, error) {
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return nil, "", err
	}
	id := uuid.NewString()
	guestxml.Put(t.Element, "name", etree.NewElement("name"))
	t.SelectElement("name").SetText("hamgr-trial-" + id[:8])
	guestxml.Put(t.Element, "uuid", etree.NewElement("uuid"))
	t.SelectElement("uuid").SetText(id)
	t.SetOwn(markSpace, (&mark{Token: token, State: markWaiting, Moves: true, original: etree.NewElement("original")}).element())
	for _, name := range []string{"memtune", "numatune", "cputune", "blkiotune", "resource", "launchSecurity", "sysinfo"} {
		guestxml.Put(t.Element, name, nil)
	}
	guestxml.Put(t.Element, "memoryBacking", guestxml.Build("memoryBacking", onDemand()))
	if firmware := t.SelectElement("os"); firmware != nil { // nobody boots
		firmware.RemoveAttr("firmware")
		for _, e := range firmware.ChildElements() {
			if e.Tag != "type" {
				e.Remove()
			}
		}
	}
	for _, e := range t.SelectElement("devices").NotNil().ChildElements() {
		switch e.Tag {
		case "emulator", "controller", "video", "memballoon", "rng":
		case "disk":
			if e.SelectElement("target").NotNil().SelectAttrValue("bus", "") != "virtio" {
				e.Remove()
				continue
			}
			useImage(e, Image{Path: disk, Format: "raw"}, Image{})
			guestxml.Put(e, "readonly", etree.NewElement("readonly")) // several may have the same
		case "interface":
			e.CreateAttr("type", "ethernet") // in no bridge
			guestxml.Put(e, "source", nil)
			setTap(e, "")
		default:
			e.Remove()
		}
	}
	d, err := t.Domain()
	return d, t.String(), err
}
