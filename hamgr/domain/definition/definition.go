package definition

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
)

// Each host that a protected guest has run on has a definition of it: its user's, or one that hamgr has made there. Once the
// guest is elsewhere, that one would start a second copy, and keeps other guests from the name. So it goes (UndefineFormer), but
// only if all that it says has gone with the guest. What a host notes while the guest runs there tells that: the definition said then
// what the running guest is, and has not been changed since. Without a note it stays.

// definitionNote is a file for each guest, by UUID.
type definitionNote struct {
	Says  string `json:"says"`            // a digest, see wordsOf; empty: hamgr has no part in the definition
	Made  bool   `json:"made"`            // by hamgr, where there was none
	NVRAM string `json:"nvram,omitempty"` // a file that libvirt has made for a standby. Another guest of that name would start with it
}

func notePath(h *virt.Host, uuid string) string {
	return filepath.Join(h.Images.Own, "definitions", filepath.Base(uuid))
}

// loadRecord returns an empty note if there is none or it cannot be read. Without a note nothing is removed.
func loadRecord(h *virt.Host, uuid string) definitionNote {
	n, _, _ := durable.Record[definitionNote](notePath(h, uuid)).Load()
	return n
}

// Record is for a guest that is protected and runs here.
func Record(ctx context.Context, h *virt.Host, name string) error {
	return h.WithDomain(ctx, name, "read the definition of", func(d *libvirt.Domain) error { return RecordDomain(h, d, false) })
}

// RecordDomain notes that a domain's definition says what the guest is that runs, or forgets the note.
func RecordDomain(h *virt.Host, d *libvirt.Domain, made bool) error {
	uuid, err := d.GetUUIDString()
	if err != nil {
		return err
	}
	text, err := virt.DomainXML(d, libvirt.DOMAIN_XML_SECURE|libvirt.DOMAIN_XML_MIGRATABLE)
	if err != nil {
		return err
	}
	if persists, err := d.IsPersistent(); err != nil || !persists {
		return errors.Join(err, Forget(h, uuid))
	}
	defined, err := virt.DomainXML(d, libvirt.DOMAIN_XML_INACTIVE|libvirt.DOMAIN_XML_SECURE)
	if err != nil {
		return err
	}
	says, err := wordsOf(defined)
	if err != nil {
		return err
	}
	if now, err := wordsOf(text); err != nil || now != says {
		return errors.Join(err, Forget(h, uuid))
	}
	return writeNote(h, uuid, definitionNote{Says: says, Made: made || loadRecord(h, uuid).Made})
}

// RecordLegacy notes a definition that a hamgr without such notes has made: the guest runs elsewhere, as text says, from disks that
// hamgr has copied, and nothing else is said here. One that names other images stays, as its user may have written it.
func RecordLegacy(ctx context.Context, h *virt.Host, name, text string) error {
	return h.WithDomain(ctx, name, "read the definition of", func(d *libvirt.Domain) error {
		uuid, err := d.GetUUIDString()
		if err != nil || loadRecord(h, uuid).Says != "" {
			return err
		}
		defined, err := virt.DomainXML(d, libvirt.DOMAIN_XML_INACTIVE|libvirt.DOMAIN_XML_SECURE)
		if err != nil {
			return err
		}
		here, err := withoutImages(defined, h.Images.Own)
		if err != nil || here == "" {
			return err
		}
		if there, err := withoutImages(text, ""); err != nil || there != here {
			return err
		}
		says, err := wordsOf(defined)
		if err != nil {
			return err
		}
		return writeNote(h, uuid, definitionNote{Says: says})
	})
}

// withoutImages is wordsOf but for the images of the disks that a guest writes to; empty: one of them is not below dir.
func withoutImages(text, dir string) (string, error) {
	d, err := virt.ParseUserXML(text)
	if err != nil {
		return "", err
	}
	for _, disk := range guestxml.WritableDisks(d) {
		if dir != "" && !strings.HasPrefix(image.PathOf(disk), filepath.Clean(dir)+"/") {
			return "", nil
		}
		disk.Source, disk.Driver, disk.Auth = nil, nil, nil
	}
	return digestOf(d)
}

func writeNote(h *virt.Host, uuid string, n definitionNote) error {
	if n == loadRecord(h, uuid) {
		return nil
	}
	if err := durable.Record[definitionNote](notePath(h, uuid)).Store(n); err != nil {
		return fmt.Errorf("record which definition hamgr may remove: %w", err)
	}
	return nil
}

// RecordNVRAM is called before libvirt starts a standby. ForgetGone removes the file when nothing else of it is left.
func RecordNVRAM(h *virt.Host, d *libvirtxml.Domain) error {
	if d.OS == nil || d.OS.NVRam == nil {
		return nil
	}
	file := strings.TrimSpace(d.OS.NVRam.NVRam)
	if !filepath.IsAbs(file) {
		return nil
	}
	if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
		return err // it is the guest's, from when it was here
	}
	n := loadRecord(h, d.UUID)
	n.NVRAM = file
	return writeNote(h, d.UUID, n)
}

// CleanUp removes what hamgr has left of a guest that libvirt does not know here.
func CleanUp(ctx context.Context, h *virt.Host, uuid string) error {
	file, known, used := loadRecord(h, uuid).NVRAM, false, false
	err := h.WithConnection(ctx, "look for "+uuid, func(c *libvirt.Connect) error {
		d, err := c.LookupDomainByUUIDString(uuid)
		if err == nil {
			known = true
			return d.Free()
		}
		if !virt.HasCode(err, libvirt.ERR_NO_DOMAIN) {
			return err
		}
		used, err = usesNVRAM(c, file, uuid)
		return err
	})
	if err != nil || known {
		return err
	}
	if file != "" && !used {
		if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return Forget(h, uuid)
}

// usesNVRAM says that another domain than the one with uuid has that file: libvirt names it by the guest, and a new guest may have the name of a
// former one. One that was copied by hand may have the file of the first.
func usesNVRAM(c *libvirt.Connect, file, uuid string) (used bool, err error) {
	err = virt.ForEachDomain(c, 0, func(other *libvirt.Domain) error {
		if used {
			return nil
		}
		d, err := virt.ParseDomain(other, 0)
		used = err == nil && d.UUID != uuid && guestxml.VariablesFile(d) == file
		return err
	})
	return used, err
}

// Forget leaves a guest's definition to its user.
func Forget(h *virt.Host, uuid string) error {
	if err := durable.Remove(notePath(h, uuid)); err != nil {
		return err
	}
	_ = os.Remove(filepath.Dir(notePath(h, uuid))) // if it was the last one
	return nil
}

// Recorded are the UUIDs of the guests whose definitions here are noted.
func Recorded(h *virt.Host) (uuids []string) {
	all, _ := os.ReadDir(filepath.Dir(notePath(h, "of a guest"))) // it is not there before the first note
	for _, f := range all {
		uuids = append(uuids, f.Name())
	}
	return uuids
}

// IsRecorded says that the definition of a guest here can go when the guest is elsewhere, and that hamgr has made it.
func IsRecorded(h *virt.Host, uuid string) (noted, made bool) {
	n := loadRecord(h, uuid)
	return n.Says != "", n.Made
}

// UndefineFormer removes the definition of a guest that has gone on elsewhere, with its NVRAM and the state of its TPM. It says whether that is
// gone. One that runs stays, and so does one that its user has changed, that has snapshots, checkpoints or saved memory, or that is started with this host.
// No image is removed.
func UndefineFormer(ctx context.Context, h *virt.Host, name, uuid string) (gone bool, err error) {
	err = h.WithDomain(ctx, name, "remove the former definition of", func(d *libvirt.Domain) error {
		if id, err := d.GetUUIDString(); err != nil || id != uuid {
			return err
		}
		if busy, err := hasOwnLife(d); err != nil || busy {
			return err
		}
		text, err := virt.DomainXML(d, libvirt.DOMAIN_XML_INACTIVE|libvirt.DOMAIN_XML_SECURE)
		if err != nil {
			return err
		}
		if says, err := wordsOf(text); err != nil || says != loadRecord(h, uuid).Says {
			return err
		}
		c, err := d.DomainGetConnect()
		if err != nil {
			return err
		}
		defer c.Close()
		how, err := withoutFiles(ctx, h, c, text)
		if err != nil {
			return err
		}
		if err := d.UndefineFlags(how); err != nil {
			return err
		}
		if started, err := d.IsActive(); err == nil && started { // in this moment: it would end with its QEMU
			return virt.DefineXML(c, text)
		}
		gone = true
		return nil
	})
	if errors.Is(err, virt.ErrNoDomain) || virt.HasCode(err, libvirt.ERR_NO_DOMAIN) {
		gone, err = true, nil
	}
	if gone {
		err = Forget(h, uuid)
	}
	return gone, err
}

// withoutFiles has libvirt remove a guest's NVRAM and the state of its TPM with the definition, unless they are on storage that the guest's host
// reaches, too: there they are the guest's. Nor does anything go that is another guest's, or that somebody has put there.
func withoutFiles(ctx context.Context, h *virt.Host, c *libvirt.Connect, text string) (how libvirt.DomainUndefineFlagsValues, err error) {
	d, err := guestxml.Parse(text)
	if err != nil {
		return 0, err
	}
	shared := func(path string) (bool, error) {
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			return false, nil
		}
		on, err := image.SharedOn(ctx, h, path)
		return on != "", err
	}
	if d.OS != nil && d.OS.NVRam != nil {
		keep, err := shared(strings.TrimSpace(d.OS.NVRam.NVRam))
		if err == nil && !keep {
			keep, err = usesNVRAM(c, guestxml.VariablesFile(d), d.UUID)
		}
		if err != nil {
			return 0, err
		}
		if how |= libvirt.DOMAIN_UNDEFINE_NVRAM; keep || d.OS.NVRam.Source != nil {
			how = libvirt.DOMAIN_UNDEFINE_KEEP_NVRAM
		}
	}
	if d.Devices != nil && len(d.Devices.TPMs) > 0 {
		keep, err := shared(guestxml.TPMDir)
		if err != nil {
			return 0, err
		}
		own := func(t libvirtxml.DomainTPM) bool { // a place that its user has chosen
			return t.Backend != nil && t.Backend.Emulator != nil && t.Backend.Emulator.Source != nil
		}
		if keep || slices.ContainsFunc(d.Devices.TPMs, own) || hasOthers(guestxml.TPMFile(guestxml.TPMDir, d)) {
			how |= libvirt.DOMAIN_UNDEFINE_KEEP_TPM
		}
	}
	return how, nil
}

// hasOthers says that something is beside the state of a TPM that swtpm has not made. libvirt removes the whole directory.
func hasOthers(state string) bool {
	if state == "" {
		return false
	}
	all, _ := os.ReadDir(filepath.Dir(state)) // a TPM that was never switched on has none
	return slices.ContainsFunc(all, func(f os.DirEntry) bool {
		return !slices.Contains([]string{".lock", ".permall", ".volatilestate", ".savestate"}, filepath.Ext(f.Name()))
	})
}

// hasOwnLife says that a domain runs, or that its user has more here than its definition.
func hasOwnLife(d *libvirt.Domain) (bool, error) {
	saved := func() (bool, error) { return d.HasManagedSaveImage(0) }
	for _, has := range []func() (bool, error){d.IsActive, d.GetAutostart, saved} {
		if yes, err := has(); err != nil || yes {
			return true, err
		}
	}
	if snapshots, err := d.SnapshotNum(0); err != nil || snapshots > 0 {
		return true, err
	}
	checkpoints, err := d.ListAllCheckpoints(0)
	for i := range checkpoints {
		checkpoints[i].Free()
	}
	return err != nil || len(checkpoints) > 0, err
}

var emptyLines = regexp.MustCompile(`\n\s*\n`)

// wordsOf is a digest of what a definition, or the XML of a running guest for another host, says in its user's words. What libvirt adds to
// one of the two by itself does not count, nor does what libvirtxml does not know.
func wordsOf(text string) (string, error) {
	d, err := virt.ParseUserXML(text)
	if err != nil {
		return "", err
	}
	return digestOf(d)
}

func digestOf(d *libvirtxml.Domain) (string, error) {
	d.ID, d.Resource = nil, nil
	if d.Metadata != nil { // hamgr's mark has left a line where it was
		d.Metadata.XML = emptyLines.ReplaceAllString(d.Metadata.XML, "\n")
	}
	d.SecLabel = slices.DeleteFunc(d.SecLabel, func(l libvirtxml.DomainSecLabel) bool { return l.Type == "dynamic" })
	v := guestxml.Devices(d)
	v.Controllers = slices.DeleteFunc(v.Controllers, func(c libvirtxml.DomainController) bool {
		return c.Model == "pci-root" || c.Model == "pcie-root" || c.Type == "usb" && (c.Model == "" || c.Model == "piix3-uhci")
	})
	v.Inputs = slices.DeleteFunc(v.Inputs, func(i libvirtxml.DomainInput) bool { return i.Bus == "ps2" })
	v.Audios = slices.DeleteFunc(v.Audios, func(a libvirtxml.DomainAudio) bool { return a.None != nil || a.SPICE != nil })
	v.Watchdogs = slices.DeleteFunc(v.Watchdogs, func(w libvirtxml.DomainWatchdog) bool { return w.Model == "itco" && w.Action == "reset" }) // a part of q35
	for i := range v.Disks {
		disk := &v.Disks[i]
		if disk.BackingStore, disk.Mirror = nil, nil; disk.Source != nil {
			disk.Source.Index = 0
		}
	}
	text, err := d.Marshal()
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:]), err
}
