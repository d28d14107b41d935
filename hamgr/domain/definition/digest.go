package definition

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// hamgr stores the digest of a definition to detect later whether the user has edited it, and compares digests to tell
// whether a definition matches the running guest.

// readWithDigest returns a domain's persistent definition and its digest.
func readWithDigest(d *libvirt.Domain) (xml, digest string, err error) {
	xml, err = virt.DomainXML(d, virt.PersistentXML)
	if err != nil {
		return "", "", err
	}
	digest, err = digestXML(xml)
	return xml, digest, err
}

// digestXML returns a digest of the user's settings in a domain's XML. A persistent definition and the migratable XML
// of a guest that was started from it have the same digest. Elements that libvirtxml does not know are ignored.
//
// Digests are stored in records, so a change to the algorithm invalidates those.
func digestXML(xml string) (string, error) {
	d, err := virt.ParseUserXML(xml)
	if err != nil {
		return "", err
	}
	return digestDomain(d)
}

// Digest identifies the user's settings in a domain's XML. It ignores what libvirt and hamgr add. XML that cannot be
// parsed has the digest "".
func Digest(xml string) string {
	digest, _ := digestXML(xml)
	return digest
}

// digestWithoutImages is like digestXML, but ignores where the writable disks are stored. If requiredDir is not empty
// and one of those disks is outside it, the result is "".
func digestWithoutImages(xml, requiredDir string) (string, error) {
	d, err := virt.ParseUserXML(xml)
	if err != nil {
		return "", err
	}
	for _, disk := range guestxml.WritableDisks(d) {
		if requiredDir != "" && !strings.HasPrefix(image.PathOf(disk), filepath.Clean(requiredDir)+"/") {
			return "", nil
		}
		disk.Source, disk.Driver, disk.Auth = nil, nil, nil
	}
	return digestDomain(d)
}

var blankLines = regexp.MustCompile(`\n\s*\n`)

// digestDomain removes from d whatever libvirt adds to only one of the two forms of XML, and hashes the rest.
func digestDomain(d *libvirtxml.Domain) (string, error) {
	d.ID, d.Resource, d.Title = nil, nil, virt.GuestTitle(d.Title)
	if d.Metadata != nil { // Removing hamgr's mark leaves a blank line.
		d.Metadata.XML = blankLines.ReplaceAllString(d.Metadata.XML, "\n")
	}
	d.SecLabel = slices.DeleteFunc(d.SecLabel, func(l libvirtxml.DomainSecLabel) bool { return l.Type == "dynamic" })

	devices := guestxml.Devices(d)
	devices.Controllers = slices.DeleteFunc(devices.Controllers, func(c libvirtxml.DomainController) bool {
		defaultUSB := c.Type == "usb" && (c.Model == "" || c.Model == "piix3-uhci")
		return defaultUSB || c.Model == "pci-root" || c.Model == "pcie-root"
	})
	devices.Inputs = slices.DeleteFunc(devices.Inputs, func(i libvirtxml.DomainInput) bool { return i.Bus == "ps2" })
	devices.Audios = slices.DeleteFunc(devices.Audios, func(a libvirtxml.DomainAudio) bool {
		return a.None != nil || a.SPICE != nil
	})
	devices.Watchdogs = slices.DeleteFunc(devices.Watchdogs, func(w libvirtxml.DomainWatchdog) bool {
		return w.Model == "itco" && w.Action == "reset" // built into the q35 machine
	})
	for i := range devices.Videos {
		devices.Videos[i].Model.Device = ""
	}
	for i := range devices.Disks {
		disk := &devices.Disks[i]
		disk.BackingStore, disk.Mirror = nil, nil
		if disk.Source != nil {
			disk.Source.Index = 0
		}
	}

	text, err := d.Marshal()
	if err != nil {
		return "", fmt.Errorf("encode the definition of %s: %w", d.Name, err)
	}
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:]), nil
}
