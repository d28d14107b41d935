package diskmirror

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

// pausedOn returns a watch of one image, at the final commit of a move.
func pausedOn(t *testing.T, path string) *handoverWatch {
	t.Helper()
	f, err := os.Open(path)
	check.Must(t, err)
	w := &handoverWatch{files: []*os.File{f}}
	t.Cleanup(w.close)
	w.pause()
	return w
}

func TestImageWrittenAfterTheFinalCommitIsNotRecorded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "vda.raw")
	check.Must(t, os.WriteFile(path, []byte("old"), 0o600))
	check.Must(t, os.Chtimes(path, time.Unix(1, 0), time.Unix(1, 0)))
	w := pausedOn(t, path)
	_, err := w.flush()
	check.Must(t, err)
	check.Must(t, os.WriteFile(path, []byte("new"), 0o600))
	if _, err := w.flush(); err == nil {
		t.Error("got a changed image recorded as the last commit, want an error")
	}
}

func TestRecordedImageSurvivesPowerCut(t *testing.T) {
	v := volume.ForTest(t, 64<<20)
	check.Must(t, os.WriteFile(filepath.Join(v.Dir(), "vda.raw"), megabyte, 0o600))
	w := pausedOn(t, filepath.Join(v.Dir(), "vda.raw"))
	_, err := w.flush()
	w.close()
	check.Must(t, errors.Join(err, v.CutPower(), v.PowerOn()))
	if got, err := os.ReadFile(filepath.Join(v.Dir(), "vda.raw")); err != nil || !bytes.Equal(got, megabyte) {
		t.Errorf("got %d bytes and error %v, want the whole image", len(got), err)
	}
}

// A template is what QEMU has open. An overlay on top of another one would give the guest other data.
func TestNoHandoverOverAnotherTemplate(t *testing.T) {
	for name, c := range map[string]struct{ replaced, written bool }{
		"unchanged": {}, "replaced before the session": {replaced: true}, "written during the session": {written: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			clone, template := dir+"/clone.qcow2", dir+"/template.raw"
			check.Must(t, errors.Join(os.WriteFile(template, megabyte, 0o600), os.Chtimes(template, time.Unix(1, 0), time.Unix(1, 0)),
				os.WriteFile(clone, qcow2.Header{BackingFile: template, BackingFormat: "raw"}.Bytes(), 0o600)))
			for _, path := range []string{clone, template} { // This process takes the place of QEMU.
				f, err := os.Open(path)
				check.Must(t, err)
				defer f.Close()
			}
			if c.replaced {
				check.Must(t, errors.Join(os.Remove(template), os.WriteFile(template, megabyte, 0o600)))
			}

			domain, err := guestxml.Parse(`<domain><devices><disk type='file'><source file='` + clone + `'/><target dev='vda'/>
				<backingStore type='file'><format type='raw'/><source file='` + template + `'/></backingStore></disk></devices></domain>`)
			check.Must(t, err)
			var w handoverWatch
			defer w.close()
			err = w.open(Session{
				Info:    virt.Info{PID: os.Getpid(), Domain: domain},
				Volumes: []image.Disk{{Target: "vda", Image: image.Image{Path: clone, Format: "qcow2"}}},
			})
			if (len(w.files) == 0) != c.replaced {
				t.Errorf("got %d watched files, want none only after a replacement", len(w.files))
			}
			check.Must(t, os.Truncate(clone, 1<<20)) // The guest writes to its disk.
			if c.written {
				check.Must(t, os.WriteFile(template, megabyte, 0o600))
			}
			if w.pause(); err == nil {
				_, err = w.flush()
			}
			if (err != nil) != (c.replaced || c.written) {
				t.Errorf("got %v, want a handover only if the template is unchanged", err)
			}
		})
	}
}

func TestDefinitionMustHaveTheBackingChainOfItsImage(t *testing.T) {
	dir := t.TempDir()
	base, other := dir+"/base", dir+"/other"
	check.Must(t, errors.Join(os.WriteFile(base, nil, 0o600), os.WriteFile(other, nil, 0o600)))
	for name, c := range map[string]struct{ file, inHeader, defined string }{
		"a clone over another template": {"clone.qcow2", base, other},
		"an overlay without its base":   {"vda.own.qcow2", base, ""},
		"a base only in the definition": {"vda.own.qcow2", "", base},
	} {
		top := image.Image{Path: filepath.Join(dir, c.file), Format: "qcow2"}
		check.Must(t, os.WriteFile(top.Path, qcow2.Header{BackingFile: c.inHeader}.Bytes(), 0o600))
		below := "<backingStore/>"
		if c.defined != "" {
			below = `<backingStore type='file'><format type='raw'/><source file='` + c.defined + `'/></backingStore>`
		}
		var disk libvirtxml.DomainDisk
		check.Must(t, disk.Unmarshal(`<disk type='file'><source file='`+top.Path+`'/>`+below+`</disk>`))
		if got, err := filesOf(image.Disk{Image: top}, &disk); err == nil {
			t.Errorf("%s: got %q, want an error", name, got)
		}
		disk.BackingStore = &libvirtxml.DomainDiskBackingStore{Format: &libvirtxml.DomainDiskFormat{Type: "raw"}}
		if got, err := filesOf(image.Disk{Image: top}, &disk); err == nil {
			t.Errorf("%s: got %q for a backing image without a source, want an error", name, got)
		}
	}
}

func TestBaseIsFoundWhateverLibvirtCallsIt(t *testing.T) {
	dir := t.TempDir()
	overlay, base := dir+"/vda.own.qcow2", dir+"/web.hamgr-base"
	check.Must(t, errors.Join(os.WriteFile(base, megabyte, 0o600),
		os.WriteFile(overlay, qcow2.Header{BackingFile: base, BackingFormat: "raw"}.Bytes(), 0o600)))
	for kind, source := range map[string]string{"file": "file='/web'", "block": "dev='/dev/vg/web'", "volume": "pool='vms' volume='web'"} {
		domain, err := guestxml.Parse(`<domain><devices><disk type='file'><source file='` + overlay + `'/><target dev='vda'/>
			<backingStore type='` + kind + `'><format type='raw'/><source ` + source + `/></backingStore></disk></devices></domain>`)
		check.Must(t, err)
		got, err := filesOf(image.Disk{Image: image.Image{Path: overlay, Format: "qcow2"}}, &domain.Devices.Disks[0])
		if len(got) != 2 || got[1] != base {
			t.Errorf("%s: got %q and %v, want the overlay and the set-aside image", kind, got, err)
		}
	}
}

// Without the record of the move, this host would know no older disks, and would receive all data over the network.
func TestDeviceWithoutAnOverlayIsRecordedButNotReusable(t *testing.T) {
	for name, c := range map[string]struct {
		device, recorded bool
		unfit            string
		reusable         bool
	}{
		"a thick volume":     {device: true, recorded: true, reusable: true},
		"a thin volume":      {device: true, recorded: true, unfit: "it is thin"},
		"an unknown device":  {device: true},
		"one of hamgr's own": {reusable: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHome(t)
			f, err := os.Open(h.path) // This process takes the place of QEMU.
			check.Must(t, err)
			defer f.Close()
			path := h.path
			if c.device {
				path = fmt.Sprint("/dev/fd/", f.Fd())
			}
			var record image.OwnRecord
			if c.recorded {
				record.Images = []image.Own{{Target: "vda", Path: path, Format: "raw", Unfit: c.unfit}}
			}
			check.Must(t, durable.Record[image.OwnRecord](filepath.Join(h.node.Libvirt.Images.Own, "own", homeUUID)).Store(record))

			m := mirrorWithoutQEMU(t, image.Disk{Target: "vda", Image: image.Image{Path: path, Format: "raw"}})
			m.libvirt, m.session.Info, h.last = h.node.Libvirt, virt.Info{UUID: homeUUID, PID: os.Getpid()}, m
			m.session.Info.Domain, err = guestxml.Parse(homeXML(path, "raw"))
			check.Must(t, err)
			_, _ = m.Sync() // It fails at its first command to QEMU.
			if m.handover.pause(); m.Reusable() != c.reusable {
				t.Errorf("got reusable = %t, want %t", m.Reusable(), c.reusable)
			}

			check.Must(t, h.storeHandover(t.Context(), &m.handover))
			if got, _, err := h.node.HandoverOf(homeUUID).Load(); len(got.Files) != 1 {
				t.Errorf("got the files %+v and %v, want a record of %s", got.Files, err, path)
			}
		})
	}
}

func TestSessionLogsWhyItsImagesAreNotWatched(t *testing.T) {
	path, logged := t.TempDir()+"/vda.vmdk", new(strings.Builder)
	m := mirrorWithoutQEMU(t, image.Disk{Target: "vda", Image: image.Image{Path: path, Format: "vmdk"}})
	domain, err := guestxml.Parse(homeXML(path, "vmdk"))
	check.Must(t, err)
	m.session.Info.Domain, m.log = domain, slog.New(slog.NewTextHandler(logged, nil))
	_, _ = m.Sync() // It fails at its first command to QEMU.
	if want := "its format is vmdk"; !strings.Contains(logged.String(), want) {
		t.Errorf("got the log %q, want %q", logged, want)
	}
}
