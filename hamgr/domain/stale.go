package domain

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/durable"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
)

// CleanStale sees to the standbys that an earlier process of this host left behind: domains with
// hamgr's mark. One that still waits for its state is ended. One that has got it is the guest, running or
// paused, and becomes an ordinary domain. But of a guest that moves, only a copy that runs is the guest. A user's domain has no mark and is left alone.
func CleanStale(ctx context.Context, h *Host) error {
	type stale struct {
		name string
		mark *mark
	}
	left, err := gather(ctx, h, libvirt.CONNECT_LIST_DOMAINS_ACTIVE, func(d *libvirt.Domain) (stale, bool) {
		name, nameErr := d.GetName()
		m, err := liveMark(d)
		return stale{name, m}, nameErr == nil && err == nil && m != nil && m.State == markWaiting
	})
	if err != nil {
		return err
	}
	var errs []error
	for _, l := range left {
		is, err := h.RunState(ctx, l.name)
		switch {
		case l.mark.Rehearsal:
			errs = append(errs, h.destroyStandby(ctx, l.name, l.mark.Token), removeRehearsalTPM())
		case err != nil: // nobody knows what it is, or it has ended with its process
			if _, gone := h.Lookup(ctx, l.name); !errors.Is(gone, ErrNoDomain) {
				errs = append(errs, err)
			}
		case is == "inmigrate", l.mark.Moves && is != "running": // it waits for its state, or for the cluster's word
			errs = append(errs, h.destroyStandby(ctx, l.name, l.mark.Token))
		default:
			errs = append(errs, h.settle(ctx, l.name, l.mark.Token))
		}
	}
	return errors.Join(errs...)
}

// Running are the names of the domains whose QEMU has a guest, paused or not; a standby
// that waits is none.
func (h *Host) Running(ctx context.Context) ([]string, error) {
	return gather(ctx, h, libvirt.CONNECT_LIST_DOMAINS_ACTIVE, func(d *libvirt.Domain) (string, bool) {
		info, err := inspect(d)
		return info.Name, err == nil && info.State != stateWaiting
	})
}

// Standbys are the names of the domains that wait for their state: this host has the replicas of these guests, which end with its hamgr.
func (h *Host) Standbys(ctx context.Context) ([]string, error) {
	return gather(ctx, h, libvirt.CONNECT_LIST_DOMAINS_ACTIVE, func(d *libvirt.Domain) (string, bool) {
		name, nameErr := d.GetName()
		m, err := liveMark(d)
		waits := m != nil && m.State == markWaiting
		return name, nameErr == nil && err == nil && waits && !m.Rehearsal
	})
}

// liveMark is the mark of a domain as it is now; nil: it has none.
func liveMark(d *libvirt.Domain) (*mark, error) {
	def, err := definition(d, 0)
	if err != nil {
		return nil, err
	}
	return markIn(def), nil
}

// destroyStandby ends a domain if it is the standby with that token and was not settled.
func (h *Host) destroyStandby(ctx context.Context, name, token string) error {
	return h.end(ctx, name, func(d *libvirt.Domain) (bool, error) {
		m, err := liveMark(d)
		if err != nil || m == nil || m.Token != token || m.State != markWaiting {
			return false, err
		}
		return d.IsActive()
	})
}

// end ends a domain if it is the one that is meant. One that has ended by itself is no error.
func (h *Host) end(ctx context.Context, name string, meant func(*libvirt.Domain) (bool, error)) error {
	err := h.beside(ctx, name, "end", func(d *libvirt.Domain) error {
		if yes, err := meant(d); err != nil || !yes {
			return err
		}
		return d.Destroy()
	})
	if errors.Is(err, ErrNoDomain) || hasCode(err, libvirt.ERR_OPERATION_INVALID) || hasCode(err, libvirt.ERR_NO_DOMAIN) {
		return nil
	}
	return err
}

// settle makes a restored standby an ordinary domain.
func (h *Host) settle(ctx context.Context, name, token string) error {
	return h.do(ctx, "settle "+name, func(c *libvirt.Connect) error {
		return find(c, name, func(d *libvirt.Domain) error {
			m, err := liveMark(d)
			if err != nil {
				return err
			}
			if m == nil || m.Token != token {
				return errors.New("hamgr's marker is missing from its metadata")
			}
			m.State = markActive
			defined, unknown := d.IsPersistent()
			err = d.SetMetadata(libvirt.DOMAIN_METADATA_ELEMENT, guestxml.Text(m.element()), "hamgr", markSpace, libvirt.DOMAIN_AFFECT_LIVE)
			forgetDescription(name)
			if err = errors.Join(err, unknown, h.makePersistent(c, d)); err != nil {
				return err
			}
			_ = h.noteDefinition(d, !defined) // without a note the definition stays when the guest has gone on
			return nil
		})
	})
}

// makePersistent has a definition outlive the guest. The user's own one stays, unless it would start the guest
// from a disk of former times. So would memory that libvirt has saved here before.
func (h *Host) makePersistent(c *libvirt.Connect, d *libvirt.Domain) error {
	if saved, err := d.HasManagedSaveImage(0); err != nil {
		return err
	} else if saved {
		if err := h.keepSaved(d); err != nil {
			return err
		}
		if err := d.ManagedSaveRemove(0); err != nil {
			return err
		}
	}
	text, err := describe(d, libvirt.DOMAIN_XML_SECURE|libvirt.DOMAIN_XML_MIGRATABLE)
	if err != nil {
		return err
	}
	if defined, err := d.IsPersistent(); err != nil {
		return err
	} else if defined {
		there, err := definition(d, libvirt.DOMAIN_XML_INACTIVE)
		if err != nil {
			return err
		}
		now, err := guestxml.Parse(text)
		if err != nil || maps.Equal(imagesOf(there), imagesOf(now)) {
			return err
		}
	}
	if text, err = plainXML(text); err != nil {
		return err
	}
	return define(c, text)
}

// An older copy of a guest may be defined here, with memory that libvirt has saved and the variables of its firmware. When the guest runs here, its own
// take their place. Unless they are what the guest itself has left here, they are kept beside, under a name with their time.

// savedDir is where libvirt saves the memory of its domains (virsh managedsave).
const savedDir = "/var/lib/libvirt/qemu/save"

// keepSaved is called before saved memory is removed. virsh restore takes what it keeps.
func (h *Host) keepSaved(d *libvirt.Domain) error {
	saved, err := d.HasManagedSaveImage(0)
	if err != nil || !saved {
		return err
	}
	name, err := d.GetName()
	if err != nil {
		return err
	}
	uuid, err := d.GetUUIDString()
	if err != nil {
		return err
	}
	return h.keepAside(uuid, filepath.Join(savedDir, name+".save"), os.Link)
}

// keepVariables is called before those of a replica are written to the same file.
func (h *Host) keepVariables(d *libvirtxml.Domain) error {
	file := guestxml.VariablesFile(d)
	if file == "" || file == h.definitionNote(d.UUID).NVRAM {
		return nil
	}
	return h.keepAside(d.UUID, file, func(file, kept string) error {
		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		return durable.Replace(kept, data)
	})
}

func (h *Host) keepAside(uuid, file string, as func(file, kept string) error) error {
	if noted, _ := h.IsNoted(uuid); noted {
		return nil
	}
	info, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	kept := file + info.ModTime().Format(".20060102-150405")
	if _, err := os.Lstat(kept); !errors.Is(err, fs.ErrNotExist) {
		return err // it was kept before
	}
	if err := as(file, kept); err != nil {
		return err
	}
	h.Log.Warn("renamed a file of an older copy of the guest, to keep it", "file", file, "kept", kept)
	return nil
}
