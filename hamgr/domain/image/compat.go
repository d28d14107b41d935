package image

import (
	"errors"
	"os"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// EjectMissing empties the removable drives whose file does not exist on this host.
//
// Deprecated: Use EjectAbsent, which also knows volumes and block devices.
func EjectMissing(t guestxml.Tree) (ejected bool) {
	for _, disk := range t.Devices("disk") {
		path := disk.SelectElement("source").NotNil().SelectAttrValue("file", "")
		if !IsRemovable(disk) || path == "" {
			continue
		}
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			guestxml.Put(disk, "source", nil)
			ejected = true
		}
	}
	return ejected
}
