package archive

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"uuid"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/storage/wire"
)

// Guest returns the guest's original definition and, if asked, its UEFI variables and TPM state. It checks them
// against the manifest, but the definition can still refer to any file on the host.
func (b Backup) Guest(withFirmware bool) (definition string, f wire.Firmware, err error) {
	text, err := b.read(originalFile)
	if err != nil {
		return "", f, err
	}
	if err := checkShape(text); err != nil {
		return "", f, damage(fmt.Errorf("%s: %w", b.path(originalFile), err))
	}
	d, err := guestxml.Parse(string(text))
	_, malformed := uuid.Parse(b.UUID)
	if err == nil && (d.Name != b.Domain || d.UUID != b.UUID || malformed != nil) {
		err = fmt.Errorf("it defines the guest %.80q with UUID %.40q, "+
			"but the manifest names %.80q with UUID %.40q", d.Name, d.UUID, b.Domain, b.UUID)
	}
	if err != nil {
		return "", f, damage(fmt.Errorf("%s: %w", b.path(originalFile), err))
	}
	if withFirmware {
		f, err = b.firmware(d)
	}
	return string(text), f, err
}

// The limits of a definition's structure. Each element or attribute can cost the parsers a kilobyte or more.
const (
	maxXMLDepth = 300     // libvirt's parser, libxml2, stops at 256 levels.
	maxXMLItems = 200_000 // A disk takes about 30.
)

// checkShape refuses a definition that would take too much memory to parse. It leaves syntax errors to the parser.
func checkShape(text []byte) error {
	if bytes.Count(text, []byte("<"))+bytes.Count(text, []byte("=")) > maxXMLItems {
		return fmt.Errorf("it has more than %d tags and attributes", maxXMLItems)
	}
	depth, tokens := 0, xml.NewDecoder(bytes.NewReader(text))
	for token, err := tokens.RawToken(); err == nil; token, err = tokens.RawToken() {
		switch token.(type) {
		case xml.StartElement:
			depth++
		case xml.EndElement:
			depth--
		}
		if depth > maxXMLDepth {
			return fmt.Errorf("it is nested more than %d levels deep", maxXMLDepth)
		}
	}
	return nil
}

// read returns the content of a small file, after comparing it with the manifest.
func (b Backup) read(name string) ([]byte, error) {
	data, err := readSmall(b.path(name))
	if err != nil {
		return nil, damage(err)
	}
	if f, _ := b.file(name); !b.Legacy() && f.SHA256 != checksum(data) {
		return nil, b.mismatch(name)
	}
	return data, nil
}
