package virt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/durable"
)

// Define creates or replaces a persistent definition. It first undoes hamgr's own changes to the XML; see UserXML.
func (h *Host) Define(ctx context.Context, xml string) error {
	xml, err := UserXML(xml)
	if err != nil {
		return err
	}
	return h.WithConnection(ctx, "define", func(c *libvirt.Connect) error { return DefineXML(c, xml) })
}

// DefinitionDir is where libvirt stores the definitions of its domains. Tests replace it.
var DefinitionDir = "/etc/libvirt/qemu"

// FlushDefinitions makes the definitions survive a power cut. libvirt flushes each file, but not the directory.
func FlushDefinitions() error {
	// The directory is missing if libvirt was built to use another one.
	if err := durable.SyncDir(DefinitionDir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// DefineXML creates or replaces a persistent definition with exactly the given XML.
func DefineXML(c *libvirt.Connect, xml string) error {
	d, err := c.DomainDefineXML(xml)
	if err != nil {
		return fmt.Errorf("libvirt rejected the definition: %w", withoutCodes(err))
	}
	return d.Free()
}

// PersistentDefinition returns the definition that the guest's next start would use, including its secrets. It is
// empty for a transient guest. Errors: ErrNoDomain.
func (h *Host) PersistentDefinition(ctx context.Context, name string) (string, error) {
	op := "read the definition of " + name
	return queryDomain(ctx, h, name, op, alwaysRetry, func(d *libvirt.Domain) (string, error) {
		persistent, err := d.IsPersistent()
		if err != nil || !persistent {
			return "", err
		}
		return DomainXML(d, PersistentXML)
	})
}

// ReadDefinition returns a guest's definition twice: as a tree to edit, and as the text to pass to Redefine as old.
func (h *Host) ReadDefinition(ctx context.Context, name string) (text string, t guestxml.Tree, err error) {
	op := "read the definition of " + name
	text, err = queryDomain(ctx, h, name, op, neverRetry, func(d *libvirt.Domain) (string, error) {
		return DomainXML(d, PersistentXML)
	})
	if err != nil {
		return "", t, err
	}
	t, err = guestxml.ReadTree(text)
	return text, t, err
}

// Redefine replaces a guest's definition with updated. It fails if the current definition is no longer old.
func (h *Host) Redefine(ctx context.Context, name, old, updated string) error {
	return h.WithConnection(ctx, "change the definition of "+name, func(c *libvirt.Connect) error {
		return WithNamedDomain(c, name, func(d *libvirt.Domain) error {
			current, err := DomainXML(d, PersistentXML)
			if err != nil {
				return err
			}
			if current != old {
				return errors.New("its definition was changed concurrently; try again")
			}
			return DefineXML(c, updated)
		})
	})
}

// DefinitionModified returns when libvirt last stored a guest's definition, or the zero time if that is unknown. It is
// much cheaper than a request to libvirt.
func DefinitionModified(name string) time.Time {
	st, err := os.Stat("/etc/libvirt/qemu/" + name + ".xml")
	if err != nil {
		return time.Time{}
	}
	return st.ModTime()
}
