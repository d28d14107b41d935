package definition

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestRestoreKeepsThePreviousState(t *testing.T) {
	b := newRestoreBed(t)
	unrelated := filepath.Join(b.dir, "unrelated")
	check.Must(t, os.WriteFile(unrelated, []byte("unrelated"), 0o600))
	b.from.XML, b.from.Autostart = b.xml(unrelated, ""), new(true)

	p := b.plan()
	if !p.Replaces || !p.ReplacesTPM || len(p.Privileges)+len(p.Reads) > 0 {
		t.Errorf("got the plan %+v, want a replacement without new access", p)
	}
	kept, err := b.install(p)
	check.Must(t, err)

	d, err := guestxml.Parse(b.definition())
	check.Must(t, err)
	b.wantFile(guestxml.VariablesFile(d), "Monday's variables")
	b.wantFile(b.tpm, "Monday's key")
	b.wantFile(unrelated, "unrelated")
	b.wantFile(b.nvram, "Friday's variables")
	b.wantFile(kept.TPM, "Friday's key")
	b.wantFile(kept.Definition, b.before)
	disk := d.Devices.Disks[0]
	if disk.Driver.Discard != "ignore" || filepath.Base(disk.Source.File.File) != "new.qcow2" {
		t.Errorf("got the disk %+v with %+v, want the new image with the old settings", disk.Source.File, disk.Driver)
	}
	check.Must(t, b.host.WithDomain(t.Context(), b.from.Name, "look at", func(d *libvirt.Domain) error {
		on, err := d.GetAutostart()
		if !on {
			t.Error("got autostart off, want on")
		}
		return err
	}))
}

func TestUndoRestore(t *testing.T) {
	b := newRestoreBed(t)
	p := b.plan()
	kept, err := b.install(p)
	check.Must(t, err)
	check.Must(t, p.Undo(t.Context(), kept))
	b.wantUnchanged()
}

func TestFailedRestoreChangesNothing(t *testing.T) {
	for name, sabotage := range map[string]func(*restoreBed) *RestorePlan{
		"libvirt rejects the definition": func(b *restoreBed) *RestorePlan {
			b.from.XML = b.xml(b.nvram, "<sound model='none such'/>")
			return b.plan()
		},
		"the variables cannot be written": func(b *restoreBed) *RestorePlan {
			p := b.plan()
			p.nvramDir = filepath.Join(b.nvram, "below a file")
			return p
		},
		"the previous state cannot be saved": func(b *restoreBed) *RestorePlan {
			b.from.KeepDir = filepath.Join(b.dir, "dangling")
			check.Must(b, os.Symlink("nowhere", b.from.KeepDir))
			return b.plan()
		},
		"the guest is started meanwhile": func(b *restoreBed) *RestorePlan {
			p := b.plan()
			check.Must(b, b.host.WithDomain(b.Context(), b.from.Name, "start", func(d *libvirt.Domain) error {
				return d.Create()
			}))
			return p
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newRestoreBed(t)
			if _, err := b.install(sabotage(b)); err == nil {
				t.Error("got no error")
			}
			b.wantUnchanged()
		})
	}
}

// After hamgr unprotect, the daemon tidies up a former definition while hamgr restore is copying the disks.
func TestRestoreWhileTheDefinitionChanges(t *testing.T) {
	define := func(b *restoreBed, old, changed string) error {
		return b.host.Define(b.Context(), strings.Replace(b.from.XML, old, changed, 1))
	}
	for name, c := range map[string]struct {
		change  func(*restoreBed) error
		refused bool
	}{
		"its title": {change: func(b *restoreBed) error {
			return define(b, "<memory>", "<title>vault</title><memory>")
		}},
		"its memory": {change: func(b *restoreBed) error { return define(b, ">1024<", ">2048<") }, refused: true},
		"it is removed": {change: func(b *restoreBed) error {
			return b.host.WithDomain(b.Context(), b.from.Name, "undefine", func(d *libvirt.Domain) error {
				return d.Undefine()
			})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newRestoreBed(t)
			p := b.plan()
			check.Must(t, c.change(b))
			if _, err := b.install(p); (err != nil) != c.refused {
				t.Errorf("got %v, want a refusal: %v", err, c.refused)
			}
		})
	}
}

func TestRestoreCreatesTheDirectoryForVariablesUnlessALinkIsPlanted(t *testing.T) {
	check.NeedRoot(t)
	b, private, link := newRestoreBed(t), t.TempDir(), t.TempDir()+"/qemu"
	must(t, errors.Join(os.Symlink(private, link), os.Lchown(link, 65534, 65534)))
	p := b.plan()
	p.nvramDir = link + "/nvram"

	_, err := b.install(p)
	if left, _ := os.ReadDir(private); !errors.Is(err, safepath.ErrPlanted) || len(left) > 0 {
		t.Errorf("got %v and the files %v, want ErrPlanted and none", err, left)
	}
	b.wantUnchanged()

	must(t, os.Lchown(link, 0, 0))
	_, err = b.install(p)
	if created, _ := os.ReadDir(private + "/nvram"); err != nil || len(created) != 1 {
		t.Errorf("got %v and the files %v, want the restored variables", err, created)
	}
}

func TestDirectoryForVariablesThatCannotBeCreatedIsReported(t *testing.T) {
	dir, p := t.TempDir(), newRestoreBed(t).plan()
	p.nvramDir = dir + "/nvram"
	var err error
	must(t, inject.Files(dir, func(c inject.Call) unix.Errno {
		if c.Name == "mkdir" {
			return unix.EROFS
		}
		return 0
	}, func() { _, err = p.writeVariables() }))
	if !errors.Is(err, unix.EROFS) {
		t.Errorf("got %v, want EROFS", err)
	}
}
