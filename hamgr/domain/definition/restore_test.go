package definition

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// restoreBed is a guest with UEFI variables and a TPM that is defined in libvirt's test driver.
type restoreBed struct {
	*testing.T
	host       *virt.Host
	dir        string
	from       FromBackup
	before     string // its definition
	nvram, tpm string // its files
}

func newRestoreBed(t *testing.T) *restoreBed {
	host, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { host.Close() })
	b := &restoreBed{T: t, host: host, dir: t.TempDir()}
	id := uuid.NewString()
	b.from = FromBackup{Name: "vault-" + id[:8], UUID: id, Targets: []string{"vda"}, KeepDir: filepath.Join(b.dir, "keep"),
		Firmware: wire.Firmware{Variables: []byte("Monday's variables"), TPM: []byte("Monday's key")}}
	b.nvram, b.tpm = filepath.Join(b.dir, "nvram/VARS.fd"), filepath.Join(b.dir, id, "tpm2/tpm2-00.permall")
	b.from.XML = b.xml(b.nvram, "")
	check.Must(t, image.WriteStateFile(b.nvram, []byte("Friday's variables")))
	check.Must(t, image.WriteStateFile(b.tpm, []byte("Friday's key")))
	check.Must(t, host.Define(t.Context(), b.from.XML))
	t.Cleanup(func() {
		_ = host.WithDomain(context.Background(), b.from.Name, "undefine", func(d *libvirt.Domain) error { return d.Undefine() })
	})
	b.before = b.definition()
	return b
}

func (b *restoreBed) xml(nvram, devices string) string {
	return fmt.Sprintf(`<domain type='test'><name>%s</name><uuid>%s</uuid><memory>1024</memory>
		<os><type>hvm</type><loader readonly='yes' type='pflash'>/usr/share/OVMF/CODE.fd</loader><nvram>%s</nvram></os>
		<devices><disk type='file'><driver type='raw' discard='ignore'/>
		<source file='/srv/old.raw'/><target dev='vda'/></disk>
		<tpm><backend type='emulator' version='2.0'/></tpm>%s</devices></domain>`, b.from.Name, b.from.UUID, nvram, devices)
}

func (b *restoreBed) definition() string {
	text, err := b.host.PersistentDefinition(b.Context(), b.from.Name)
	check.Must(b, err)
	return text
}

func (b *restoreBed) plan() *RestorePlan {
	p, err := PlanRestore(b.Context(), b.host, b.from)
	check.Must(b, err)
	p.tpmDir = b.dir
	return p
}

func (b *restoreBed) install(p *RestorePlan) (Replaced, error) {
	image := filepath.Join(b.dir, "new.qcow2")
	check.Must(b, os.WriteFile(image, nil, 0o600))
	return p.Install(b.Context(), map[string]string{"vda": image})
}

func (b *restoreBed) wantFile(path, want string) {
	b.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		b.Errorf("%s: got %q (%v), want %q", path, got, err, want)
	}
}

func (b *restoreBed) wantUnchanged() {
	b.Helper()
	if got := b.definition(); got != b.before {
		b.Errorf("got the definition %s, want %s", got, b.before)
	}
	b.wantFile(b.nvram, "Friday's variables")
	b.wantFile(b.tpm, "Friday's key")
	if files, _ := os.ReadDir(filepath.Dir(b.nvram)); len(files) != 1 {
		b.Errorf("got the variable files %v, want only the guest's own", files)
	}
}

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
	if disk := d.Devices.Disks[0]; disk.Driver.Discard != "ignore" || filepath.Base(disk.Source.File.File) != "new.qcow2" {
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

func TestRestoreLeavesARunningGuestAlone(t *testing.T) {
	b := newRestoreBed(t)
	b.from.MayRun = true
	check.Must(t, StartDefined(t.Context(), b.host, b.from.Name, ""))
	p := b.plan()
	_, installErr := b.install(p)
	for _, err := range []error{installErr, p.Undo(t.Context(), Replaced{})} {
		if !strings.Contains(fmt.Sprint(err), "shut it down first") {
			t.Errorf("got %v, want a refusal", err)
		}
	}
	check.Must(t, b.host.Destroy(t.Context(), b.from.Name))
	b.wantUnchanged()
}

func TestRestoreListsDifferences(t *testing.T) {
	b := newRestoreBed(t)
	nic := "<interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='%s'/></interface>"
	current := b.xml(b.nvram, fmt.Sprintf(nic, "br0")+"<disk type='file'><source file='/x'/><target dev='vdb'/></disk>")
	current = strings.NewReplacer("old.raw", "moved.raw", ">1024<", ">2048<").Replace(current)
	b.from.XML = b.xml(b.nvram, fmt.Sprintf(nic, "old0"))
	p, err := PreviewRestore(t.Context(), b.host, b.from, current)
	check.Must(t, err)
	want := "disk vdb: attached -> none; interface 52:54:00:00:00:01: bridge br0 -> bridge old0; memory: 2048 KiB -> 1024 KiB"
	if got := strings.Join(p.Differences(), "; "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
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
			check.Must(b, b.host.WithDomain(b.Context(), b.from.Name, "start", func(d *libvirt.Domain) error { return d.Create() }))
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

func TestRestoreAfterAKillKeepsTheOriginalTPM(t *testing.T) {
	b := newRestoreBed(t)
	killed, r := b.plan(), Replaced{TPMPath: b.tpm}
	check.Must(t, killed.keep(&r))
	check.Must(t, killed.replaceTPM(r))
	kept, err := b.install(b.plan())
	check.Must(t, err)
	b.wantFile(kept.TPM, "Friday's key")
	b.wantFile(b.tpm, "Monday's key")
}

func TestRestoreDistrustsTheDefinition(t *testing.T) {
	b := newRestoreBed(t)
	disk := func(device, path, target string) string {
		return fmt.Sprintf("<disk type='file' device='%s'><source file='%s'/><target dev='%s'/></disk>", device, path, target)
	}
	b.from.XML = b.xml(b.nvram, disk("disk", b.tpm, "vdb")+disk("cdrom", b.nvram, "hda")+disk("disk", "/gone", "vdc"))
	p := b.plan()
	if len(p.Privileges) != 2 || !strings.Contains(strings.Join(p.Warnings, ";"), "vdc (/gone)") {
		t.Errorf("got the privileges %q and the warnings %q, want vdb and hda, and vdc", p.Privileges, p.Warnings)
	}

	valid := b.from
	for want, change := range map[string]func(*FromBackup){
		"its <name> is not":    func(f *FromBackup) { f.XML = strings.Replace(f.XML, f.Name, "test", 1) },
		"more than one <name>": func(f *FromBackup) { f.XML = strings.Replace(f.XML, "<os>", "<name/><os>", 1) },
		"disk vda 2 times":     func(f *FromBackup) { f.XML = b.xml(b.nvram, disk("disk", b.tpm, "vda")) },
		"belongs to the guest": func(f *FromBackup) { f.XML, f.Name = strings.Replace(f.XML, f.Name, "new", 1), "new" },
	} {
		from := valid
		change(&from)
		if _, err := PlanRestore(t.Context(), b.host, from); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error that contains %q", err, want)
		}
	}
	b.wantUnchanged()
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
		"its title":  {change: func(b *restoreBed) error { return define(b, "<memory>", "<title>vault</title><memory>") }},
		"its memory": {change: func(b *restoreBed) error { return define(b, ">1024<", ">2048<") }, refused: true},
		"it is removed": {change: func(b *restoreBed) error {
			return b.host.WithDomain(b.Context(), b.from.Name, "undefine", func(d *libvirt.Domain) error { return d.Undefine() })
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
