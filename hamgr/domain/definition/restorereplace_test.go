package definition

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
)

// replaceBed is a restoreBed whose guest has two raw images and a snapshot, and is about to be rolled back.
type replaceBed struct {
	*restoreBed
	own, restored map[string]string
	rollback      *RestorePlan
}

func newReplaceBed(t *testing.T) *replaceBed {
	b := &replaceBed{restoreBed: newRestoreBed(t), own: map[string]string{}, restored: map[string]string{}}
	b.host.Images.Own, b.from.Targets = filepath.Join(b.dir, "own"), []string{"vda", "vdb"}
	for _, target := range b.from.Targets {
		b.own[target], b.restored[target] = filepath.Join(b.dir, target+".img"), filepath.Join(b.dir, "new-"+target+".raw")
		check.Must(t, os.WriteFile(b.own[target], []byte("Friday"), 0o600))
		check.Must(t, os.Chmod(b.own[target], 0o640))
		check.Must(t, os.WriteFile(b.restored[target], []byte("Monday"), 0o600))
	}
	second := "<disk type='file'><driver type='raw'/><source file='" + b.own["vdb"] + "'/><target dev='vdb'/></disk>"
	b.from.XML = strings.Replace(b.xml(b.nvram, second), "/srv/old.raw", b.own["vda"], 1)
	check.Must(t, b.host.Define(t.Context(), b.from.XML))
	b.snapshot("<name>thursday</name><state>shutoff</state><creationTime>1</creationTime>" + b.from.XML)
	b.before, b.rollback = b.definition(), b.plan()
	places, err := b.rollback.Places(t.Context(), true)
	check.Must(t, err)
	b.rollback.TakePlaces(places)
	return b
}

func (b *replaceBed) wantUnchanged() {
	b.Helper()
	for _, path := range b.own {
		b.wantFile(path, "Friday")
	}
	listed, err := ReplacedImages(b.from.KeepDir)
	if b.definition() != b.before || strings.Contains(b.snapshots(), "-before-") || len(listed) > 0 || err != nil {
		b.Errorf("got %s, %s, %v and %v, want no trace of the rollback", b.definition(), b.snapshots(), listed, err)
	}
}

func TestRollbackKeepsTheNames(t *testing.T) {
	b := newReplaceBed(t)
	r, err := b.rollback.Install(t.Context(), b.restored)
	check.Must(t, err)
	listed, err := ReplacedImages(b.from.KeepDir)
	check.Must(t, err)
	previous, err := os.ReadFile(r.Definition)
	check.Must(t, err)
	if len(listed) != 2 {
		t.Fatalf("got the replaced images %v, want two", listed)
	}

	for i, old := range listed {
		b.wantFile(b.own[old.Target], "Monday")
		b.wantFile(old.Path, "Friday")
		if disk := b.parsed().Devices.Disks[i]; image.PathOf(&disk) != old.Original || disk.Driver.Type != "raw" {
			t.Errorf("got the definition %s, want the raw image %s", b.definition(), old.Original)
		}
		if !strings.Contains(string(previous), old.Path) || !strings.Contains(b.snapshots(), old.Path) {
			t.Errorf("got %s and %s, want both to refer to %s", previous, b.snapshots(), old.Path)
		}
		if info, err := os.Stat(old.Original); err != nil || info.Mode() != 0o640 {
			t.Errorf("got %v and %v, want the previous mode", info, err)
		}
	}

	check.Must(t, b.rollback.Undo(t.Context(), r))
	b.wantUnchanged()
	b.wantFile(b.restored["vda"], "Monday")
}

func TestFailedExchangeIsUndone(t *testing.T) {
	for _, target := range []string{"vda", "vdb"} {
		b := newReplaceBed(t)
		check.Must(t, os.Remove(b.restored[target]))
		if _, err := b.rollback.Install(t.Context(), b.restored); err == nil {
			t.Error("got no error for a missing image")
		}
		b.wantUnchanged()
	}
}

func TestImageOfAnotherGuestKeepsItsName(t *testing.T) {
	b := newReplaceBed(t)
	check.Must(t, b.host.Define(t.Context(), "<domain type='test'><name>reader</name><memory>1024</memory><os><type>hvm</type></os>"+
		"<devices><disk type='file'><source file='"+b.own["vdb"]+"'/><target dev='vda'/></disk></devices></domain>"))
	defer func() {
		check.Must(t, b.host.WithDomain(context.Background(), "reader", "undefine", (*libvirt.Domain).Undefine))
	}()

	_, err := b.rollback.Install(t.Context(), b.restored)
	check.Must(t, err)
	b.wantFile(b.own["vda"], "Monday")
	b.wantFile(b.own["vdb"], "Friday")
	if !strings.Contains(b.definition(), b.restored["vdb"]) || len(b.rollback.Warnings) == 0 {
		t.Errorf("got %s and the warnings %q, want a new name for vdb", b.definition(), b.rollback.Warnings)
	}
}

func TestRollbackLeavesTheTemplateOfASetAsideImage(t *testing.T) {
	b := newReplaceBed(t)
	clone := image.Own{Target: "vda", Path: b.dir + "/clone", Aside: b.dir + "/clone.hamgr-base", IsAside: true, Format: "qcow2"}
	header := qcow2.Header{ClusterBits: 16, Size: 1 << 20, BackingFile: b.own["vdb"], BackingFormat: "raw"}
	check.Must(t, os.WriteFile(clone.Aside, header.Bytes(), 0o600))
	b.recordOwn("clone", clone)

	_, err := b.rollback.Install(t.Context(), b.restored)
	check.Must(t, err)
	b.wantFile(b.own["vda"], "Monday")
	b.wantFile(b.own["vdb"], "Friday")
}

// recordOwn stores the record of a guest that has one own image.
func (b *restoreBed) recordOwn(uuid string, o image.Own) {
	file := durable.Record[image.OwnRecord](filepath.Join(b.host.Images.Own, "own", uuid))
	check.Must(b, file.Store(image.OwnRecord{Images: []image.Own{o}}))
}
