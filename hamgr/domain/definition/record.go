package definition

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
)

// Every host on which a protected guest has run has a definition of it, written by the user or by hamgr. Once the guest
// runs elsewhere, that definition could start a second copy, and it blocks the name. UndefineFormer therefore removes
// it, but only if no setting would be lost. To know that, the host records a digest of the definition while the guest
// runs here and matches it. A definition without a record, or with another digest, is never removed.

// record is what hamgr stores about the definition of one guest. Records are keyed by the guest's UUID.
type record struct {
	Digest  string `json:"says"` // see digestXML; empty if hamgr must not remove the definition
	Created bool   `json:"made"` // hamgr created the definition, because this host had none
	// NVRAM is a file with UEFI variables that libvirt created for a standby. It must be removed with the standby, or a
	// later guest with the same name would boot with it.
	NVRAM string `json:"nvram,omitempty"`
}

func recordDir(h *virt.Host) string { return filepath.Join(h.Images.Own, "definitions") }

func recordPath(h *virt.Host, uuid string) string {
	return filepath.Join(recordDir(h), filepath.Base(uuid))
}

// loadRecord returns an empty record if there is none or it cannot be read. Without a record nothing is removed.
func loadRecord(h *virt.Host, uuid string) record {
	r, _, _ := durable.Record[record](recordPath(h, uuid)).Load()
	return r
}

func saveRecord(h *virt.Host, uuid string, r record) error {
	if r == loadRecord(h, uuid) {
		return nil
	}
	if err := durable.Record[record](recordPath(h, uuid)).Store(r); err != nil {
		return fmt.Errorf("record which definition hamgr may remove: %w", err)
	}
	return nil
}

// Record calls RecordDomain for a protected guest that runs on this host.
func Record(ctx context.Context, h *virt.Host, name string) error {
	return h.WithDomain(ctx, name, "record the definition of", func(d *libvirt.Domain) error {
		return RecordDomain(h, d, false)
	})
}

// RecordDomain records a domain's definition as removable if it matches the running guest or the existing record, and
// otherwise deletes the record. created means that hamgr has just created the definition.
func RecordDomain(h *virt.Host, d *libvirt.Domain, created bool) error {
	uuid, err := d.GetUUIDString()
	if err != nil {
		return err
	}
	running, err := virt.DomainXML(d, virt.MigratableXML)
	if err != nil {
		return err
	}
	if persistent, err := d.IsPersistent(); err != nil || !persistent {
		return errors.Join(err, Forget(h, uuid))
	}
	_, digest, err := readWithDigest(d)
	if err != nil {
		return err
	}
	old := loadRecord(h, uuid)
	if runningDigest, err := digestXML(running); err != nil || runningDigest != digest && old.Digest != digest {
		return errors.Join(err, Forget(h, uuid))
	}
	return saveRecord(h, uuid, record{Digest: digest, Created: created || old.Created})
}

// RecordReplicated records a definition as removable, because its pending changes follow the guest to other hosts. If
// that fails, an unused definition is left behind, which does no harm.
func RecordReplicated(h *virt.Host, uuid, xml string) {
	if digest, err := digestXML(xml); err == nil {
		_ = saveRecord(h, uuid, record{Digest: digest, Created: loadRecord(h, uuid).Created})
	}
}

// RecordLegacy records a definition that was created by a version of hamgr that kept no records. remoteXML describes
// the guest, which runs on another host. The definition here is taken to be hamgr's if all its writable disks are in
// disk_dir, and it otherwise equals remoteXML. Any other definition may be the user's, and is left alone.
func RecordLegacy(ctx context.Context, h *virt.Host, name, remoteXML string) error {
	return h.WithDomain(ctx, name, "record the definition of", func(d *libvirt.Domain) error {
		uuid, err := d.GetUUIDString()
		if err != nil || loadRecord(h, uuid).Digest != "" {
			return err
		}
		localXML, digest, err := readWithDigest(d)
		if err != nil {
			return err
		}
		local, err := digestWithoutImages(localXML, h.Images.Own)
		if err != nil || local == "" {
			return err
		}
		if remote, err := digestWithoutImages(remoteXML, ""); err != nil || remote != local {
			return err
		}
		return saveRecord(h, uuid, record{Digest: digest})
	})
}

// Forget deletes the record of a guest, so that hamgr will not remove its definition.
func Forget(h *virt.Host, uuid string) error {
	if err := durable.Remove(recordPath(h, uuid)); err != nil {
		return err
	}
	_ = os.Remove(recordDir(h)) // This succeeds only after the last record.
	return nil
}

// Recorded returns the UUIDs of the guests that have a record on this host.
func Recorded(h *virt.Host) (uuids []string) {
	entries, _ := os.ReadDir(recordDir(h)) // The directory is created with the first record.
	for _, entry := range entries {
		if _, temporary := durable.Replaces(entry.Name()); !temporary {
			uuids = append(uuids, entry.Name())
		}
	}
	return uuids
}

// IsRecorded reports whether hamgr may remove a guest's definition once the guest runs elsewhere, and whether hamgr
// created that definition.
func IsRecorded(h *virt.Host, uuid string) (removable, created bool) {
	r := loadRecord(h, uuid)
	return r.Digest != "", r.Created
}
