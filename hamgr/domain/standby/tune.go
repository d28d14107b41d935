package standby

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/beevik/etree"
	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// tuneTrials serializes the trials, which share a directory.
var tuneTrials sync.Mutex

// TryTuned has QEMU start, paused, with the devices of a definition that hamgr tune changes, and ends it. The guest may run meanwhile: the trial has a name of its
// own, no network, and an empty disk.
func TryTuned(ctx context.Context, h *virt.Host, text string) error {
	tuneTrials.Lock()
	defer tuneTrials.Unlock()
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
		err = h.ChownToQEMU(ctx, d, []string{empty})
	}
	if err != nil {
		return err
	}
	s := startStandby(ctx, h, d, token, trial)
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
	t.SetOwn(virt.MarkNamespace, (&virt.Mark{Token: token, State: virt.MarkWaiting, Moves: true, Original: etree.NewElement("original")}).Element())
	for _, name := range []string{"memtune", "numatune", "cputune", "blkiotune", "resource", "launchSecurity", "sysinfo"} {
		guestxml.Put(t.Element, name, nil)
	}
	useOnDemandMemory(t)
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
			image.SetSource(e, image.Image{Path: disk, Format: "raw"}, image.Image{})
			guestxml.Put(e, "readonly", etree.NewElement("readonly")) // several may have the same
		case "interface":
			e.CreateAttr("type", "ethernet") // in no bridge
			guestxml.Put(e, "source", nil)
			virt.SetTapName(e, "")
		default:
			e.Remove()
		}
	}
	d, err := t.Domain()
	return d, t.String(), err
}
