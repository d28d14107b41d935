package image

import (
	"errors"
	"os"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
)

func TestVersionOfADeviceCountsItsWrites(t *testing.T) {
	device, _ := ownDevice(t)
	before, err := VersionAt(device)
	must(t, err)
	open, err := FilesOpenIn(os.Getpid())
	must(t, err)

	f, err := os.OpenFile(device, os.O_RDWR|os.O_SYNC, 0)
	must(t, err)
	defer f.Close()
	if open.Has(f) {
		t.Error("got a descriptor of the device, want it closed")
	}
	_, unread := f.Read(make([]byte, 4096))
	_, err = f.WriteString("written")
	must(t, errors.Join(unread, err))
	if after, err := VersionAt(device); !after.Device || after.Modified <= before.Modified {
		t.Errorf("got %+v and %v, want a device with more writes than %+v", after, err, before)
	}

	t.Log("That count restarts at each boot, so an overlay cannot rely on it.")
	if v, err := versionOfBase(t.Context(), device); err != nil || v != (wire.BaseVersion{}) {
		t.Errorf("got %+v and %v, want no version", v, err)
	}
}
