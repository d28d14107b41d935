package diskmirror

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// handoverWatch observes the images of a session in case it ends with a planned move. Its zero value does nothing.
type handoverWatch struct {
	// files are the images and their backing files. They are open from the start of the session, because the kernel
	// reports a write-back error only to descriptors that were open when it occurred.
	files []*os.File
	// shared means that closing one of them may wait for a server.
	shared bool
	// templates has the versions of the backing files at the start of the session.
	templates []storage.FileVersion
	// needsCopy means that one of the images is a device on which no overlay can lie.
	needsCopy bool

	// paused has the versions of files at the final commit. It is nil if the guest may have run here since.
	paused   []storage.FileVersion
	pausedAt time.Time
}

// open starts to watch a session's images. It fails if a change to one of them could go unnoticed.
func (w *handoverWatch) open(s Session) error {
	w.close()
	inQEMU, unknown := image.FilesOpenIn(s.Info.PID)
	for _, disk := range guestxml.WritableDisks(s.Info.Domain) {
		i := slices.IndexFunc(s.Volumes, func(v image.Disk) bool { return v.Target == disk.Target.Dev })
		if err := w.openChain(s.Volumes[i], disk); err != nil {
			w.close()
			return fmt.Errorf("disk %s: %w", disk.Target.Dev, err)
		}
	}

	if i := slices.IndexFunc(w.files, func(f *os.File) bool { return !inQEMU.Has(f) }); i >= 0 {
		defer w.close()
		return cmp.Or(unknown, fmt.Errorf("%s has been replaced since QEMU opened it", w.files[i].Name()))
	}
	return nil
}

func (w *handoverWatch) openChain(volume image.Disk, disk *libvirtxml.DomainDisk) error {
	paths, err := filesOf(volume, disk)
	if err != nil {
		return err
	}

	w.shared = w.shared || volume.Shared != ""
	for n, path := range paths {
		f, err := asuser.Read(path, os.Open)
		if err != nil {
			return err
		}
		w.files = append(w.files, f)
		version, err := storage.VersionOfOpen(f)
		if err != nil {
			return err
		}
		if n > 0 {
			w.templates = append(w.templates, version)
		}
		if formatOf(volume) == "raw" {
			continue
		}
		external, err := qcow2.HasDataFile(f)
		if err != nil {
			return fmt.Errorf("%s may have an external data file: %w", path, err)
		}
		if external {
			return fmt.Errorf("%s has an external data file", path)
		}
	}
	return nil
}

// filesOf returns the image of a disk and its backing files, if another QEMU would read the same disk from that image.
func filesOf(volume image.Disk, disk *libvirtxml.DomainDisk) ([]string, error) {
	switch format := formatOf(volume); {
	case volume.Network || volume.Backing != nil:
		return nil, errors.New("it is on the network, or has an overlay on top of shared storage")
	case disk.Source.Slices != nil:
		return nil, errors.New("it is a slice of a file")
	case format == "raw":
		return []string{volume.Image.Path}, nil
	case format != "qcow2":
		return nil, fmt.Errorf("its format is %s", format)
	}

	var opened []string
	for b := disk.BackingStore; b != nil && b.Format != nil; b = b.BackingStore { // an empty element ends the chain
		switch s := b.Source; {
		case s != nil && s.File != nil:
			opened = append(opened, s.File.File)
		case s != nil && (s.Block != nil || s.Volume != nil):
			opened = append(opened, image.SourceName(s))
		default:
			return nil, errors.New("one of its backing images is neither a file nor a device")
		}
	}

	chain, err := storage.BackingChain(volume.Image.Path)
	if err != nil {
		return nil, err
	}
	if storage.IsOwnOverlay(volume.Image.Path) && len(chain) > 0 && len(opened) > 0 { // libvirt has the owner's name for its base.
		opened[0] = chain[0]
	}
	if !slices.EqualFunc(chain, opened, sameFile) {
		return nil, errors.New("its definition overrides its backing chain")
	}
	return append([]string{volume.Image.Path}, chain...), nil
}

// formatOf returns the format of a disk's image. Newer versions of libvirt open a raw image without a format driver.
func formatOf(volume image.Disk) string {
	if volume.Image.Format == "file" || volume.Image.Format == "host_device" {
		return "raw"
	}
	return volume.Image.Format
}

func sameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

func (w *handoverWatch) versions() ([]storage.FileVersion, error) {
	var versions []storage.FileVersion
	for _, f := range w.files { // They may have been set aside since they were opened.
		v, err := storage.VersionOfOpen(f)
		if err != nil {
			return nil, err
		}
		versions = append(versions, v)
	}
	return versions, nil
}

// pause is called after the final commit of a move, while the guest is paused.
func (w *handoverWatch) pause() {
	w.paused, _ = w.versions() // without them, the next resync compares checksums
	w.pausedAt = time.Now()
}

// flush makes the images durable after QEMU has exited, and returns their final versions.
func (w *handoverWatch) flush() ([]storage.FileVersion, error) {
	for _, f := range w.files {
		if err := f.Sync(); err != nil {
			return nil, err
		}
	}
	now, err := w.versions()
	if err != nil {
		return nil, err
	}
	if !slices.EqualFunc(w.paused, now, storage.FileVersion.SameWrites) {
		return nil, errors.New("they were written after the last checkpoint")
	}
	for _, template := range w.templates { // The replica has its earlier data.
		if !slices.ContainsFunc(now, template.SameWrites) {
			return nil, fmt.Errorf("%s was written during the session", template.Path)
		}
	}
	return now, nil
}

func (w *handoverWatch) close() {
	for _, f := range w.files {
		if w.shared {
			go f.Close()
		} else {
			f.Close()
		}
	}
	*w = handoverWatch{}
}
