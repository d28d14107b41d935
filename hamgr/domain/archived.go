package domain

import (
	"context"
	"errors"
	"fmt"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/storage/wire"
)

// WithImages returns a guest's definition in its user's words, with these qcow2 files as its disks, by target. A path for
// Variables replaces that of its UEFI variables.
func WithImages(xml string, files map[string]string) (string, error) {
	text, err := plainXML(xml)
	if err != nil {
		return "", err
	}
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return "", err
	}
	t.RemoveAttr("id")
	for _, e := range t.Devices("disk") {
		file := files[e.SelectElement("target").NotNil().SelectAttrValue("dev", "")]
		if file == "" {
			continue
		}
		cache := e.SelectElement("driver").NotNil().SelectAttrValue("cache", "")
		useImage(e, Image{Path: file, Format: "qcow2"}, Image{})
		if driver := e.SelectElement("driver"); cache == "" {
			driver.RemoveAttr("cache")
		} else {
			driver.CreateAttr("cache", cache)
		}
	}
	if nvram := t.FindElement("os/nvram"); nvram != nil && files[Variables] != "" && len(nvram.ChildElements()) == 0 {
		nvram.SetText(files[Variables])
	}
	return t.String(), nil
}

// MayRestore says why a guest cannot be defined here from a backup. defined: that would replace its present definition.
func (h *Host) MayRestore(ctx context.Context, name, uuid string) (defined bool, err error) {
	err = h.on(ctx, name, "look at", func(d *libvirt.Domain) error {
		i, err := inspect(d)
		if err != nil {
			return err
		}
		saved, err := d.HasManagedSaveImage(0)
		switch {
		case i.UUID != uuid:
			return fmt.Errorf("it is another guest of that name (UUID %s); rename it with virsh domrename", i.UUID)
		case !i.IsOff():
			return fmt.Errorf("it is %s; shut it down first", i.State)
		case saved:
			return fmt.Errorf("it would continue with its saved memory; remove that with virsh managedsave-remove %s", shell.Arg(name))
		}
		return err
	})
	if errors.Is(err, ErrNoDomain) {
		return false, nil
	}
	return err == nil, err
}

// DefineRestored defines a guest from a backup, without the media that this host lacks.
func (h *Host) DefineRestored(ctx context.Context, xml string, firmware wire.Firmware) error {
	t, err := guestxml.ReadTree(xml)
	if err != nil {
		return err
	}
	withoutMissing(t)
	d, err := t.Domain()
	if err != nil {
		return err
	}
	if err := h.Define(ctx, t.String()); err != nil {
		return err
	}
	return h.putFirmware(ctx, d, firmware)
}
