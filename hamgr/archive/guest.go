package archive

import (
	"fmt"

	"github.com/google/uuid"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/storage/wire"
)

// Guest returns the guest's original definition and, if asked, its UEFI variables and TPM state. It checks them
// against the manifest, but the definition can still refer to any file on the host.
func (b Backup) Guest(withFirmware bool) (xml string, f wire.Firmware, err error) {
	text, err := b.read(originalFile)
	if err != nil {
		return "", f, err
	}
	d, err := guestxml.Parse(string(text))
	if err == nil && (d.Name != b.Domain || d.UUID != b.UUID || uuid.Validate(d.UUID) != nil) {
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
