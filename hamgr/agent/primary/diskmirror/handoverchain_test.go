package diskmirror

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestWhichImagesAreWatchedForAHandover(t *testing.T) {
	dir := t.TempDir()
	top, base := image.Image{Path: dir + "/top", Format: "qcow2"}, dir+"/base"
	check.Must(t, errors.Join(
		os.WriteFile(top.Path, qcow2.Header{BackingFile: base, BackingFormat: "raw"}.Bytes(), 0o600),
		os.WriteFile(base, make([]byte, 512), 0o600)))
	as := func(format string) image.Image { return image.Image{Path: base, Format: format} }
	below := func(kind, source string) string {
		return fmt.Sprintf(`<backingStore type="%s"><format type="raw"/>%s</backingStore>`, kind, source)
	}
	for name, c := range map[string]struct {
		volume  image.Disk
		backing string
		want    string // the number of files, or a part of the error
	}{
		"a raw file":         {image.Disk{Image: as("file")}, "", "1 <nil>"},
		"a raw device":       {image.Disk{Image: as("host_device")}, "", "1 <nil>"},
		"a file on a share":  {image.Disk{Image: as("raw"), Shared: "NFS"}, "", "1 <nil>"},
		"over a file":        {image.Disk{Image: top}, below("file", `<source file="`+base+`"/>`), "2 <nil>"},
		"over a device":      {image.Disk{Image: top}, below("block", `<source dev="`+base+`"/>`), "2 <nil>"},
		"over the network":   {image.Disk{Image: top}, below("network", `<source protocol="rbd"/>`), "neither a file nor a device"},
		"over nothing":       {image.Disk{Image: top}, `<backingStore><format type="raw"/></backingStore>`, "neither a file nor a device"},
		"on the network":     {image.Disk{Image: as("raw"), Network: true}, "", "on the network"},
		"an overlay":         {image.Disk{Image: as("raw"), Backing: &top}, "", "has an overlay"},
		"a character device": {image.Disk{Image: image.Image{Path: os.DevNull, Format: "raw"}}, "", "cannot be detected"},
	} {
		var disk libvirtxml.DomainDisk
		check.Must(t, disk.Unmarshal(`<disk type="file"><source file="/a"/>`+c.backing+`</disk>`))
		var w handoverWatch
		err := w.openChain(c.volume, &disk)
		if got := fmt.Sprint(len(w.files), " ", err); !strings.Contains(got, c.want) || w.shared != (c.volume.Shared != "") {
			t.Errorf("%s: got %q and shared = %t, want %q", name, got, w.shared, c.want)
		}
		w.close()
	}
}

func TestWatchClosesItsImagesWithoutWaitingForAShare(t *testing.T) {
	for _, shared := range []bool{false, true} {
		path := t.TempDir() + "/vda.raw"
		check.Must(t, os.WriteFile(path, nil, 0o600))
		w := pausedOn(t, path)
		w.shared = shared
		disk := &libvirtxml.DomainDisk{Source: &libvirtxml.DomainDiskSource{}}
		check.Must(t, w.openChain(image.Disk{Image: image.Image{Path: path, Format: "raw"}}, disk))

		f, waited := w.files[0], false
		check.Must(t, inject.Calls([]int32{unix.SYS_CLOSE}, func(inject.Notification) unix.Errno {
			waited = true
			return 0
		}, w.close))
		if waited == shared {
			t.Errorf("shared = %t: got a close in the caller's thread: %t", shared, waited)
		}
		check.Until(t, "the image is closed", func() bool { _, err := f.Stat(); return err != nil })
	}
}

func TestImageWithoutAVersionIsNotReusable(t *testing.T) {
	if w := pausedOn(t, os.DevNull); w.paused != nil {
		t.Errorf("got the versions %+v, want none", w.paused)
	}
}

func TestReadErrorOfAnOverlayOnTheOwnersImageCondemnsNoStorage(t *testing.T) {
	health, overlay := fakeHealth{}, image.Disk{Image: image.Image{Path: "/ssd/vda.own.qcow2"}}
	m := &Mirror{ctx: t.Context(), health: health, session: Session{Volumes: []image.Disk{overlay}}}
	if err := m.checkRead(0, syscall.EIO); !errors.Is(err, syscall.EIO) || len(health) > 0 {
		t.Errorf("got %v and the failures %v, want only the error", err, health)
	}
}
