package definition

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestSavedMemoryPreventsAMoveAndDoesNotSurviveAnArrival(t *testing.T) {
	const name, uuid = "arrival", "15515515-1551-4551-8551-155155155156"
	ctx := t.Context()
	h, err := virt.Open(ctx, "test:///default")
	check.Must(t, err)
	defer h.Close()
	h.Images.Own = t.TempDir()
	check.Must(t, h.Define(ctx, `<domain type="test"><name>`+name+`</name><uuid>`+uuid+`</uuid>
		<memory>1024</memory><os><type>hvm</type></os></domain>`))
	defer func() { check.Must(t, h.WithDomain(context.Background(), name, "remove", (*libvirt.Domain).Undefine)) }()

	check.Must(t, h.WithDomain(ctx, name, "save", func(d *libvirt.Domain) error { return errors.Join(d.Create(), d.ManagedSave(0)) }))
	if CheckNoSavedMemory(ctx, h, name) == nil {
		t.Error("got no error for a guest with saved memory")
	}
	check.Must(t, Arrived(ctx, h, name, true))
	check.Must(t, CheckNoSavedMemory(ctx, h, name))
	if recorded, made := IsRecorded(h, uuid); !recorded || !made {
		t.Errorf("got recorded = %t and made = %t, want both", recorded, made)
	}
}

func TestArrivalForgetsTheImagesOfAnEarlierStay(t *testing.T) {
	b := newRestoreBed(t)
	b.host.Images.Own = b.dir
	record := filepath.Join(b.dir, "newest", fmt.Sprintf("%x", sha256.Sum256([]byte(b.from.Name))))
	must(t, os.MkdirAll(record+"/entry", 0o700))
	if err := Arrived(t.Context(), b.host, b.from.Name, false); !errors.Is(err, syscall.ENOTEMPTY) {
		t.Errorf("got %v, want the error of a record that cannot be deleted", err)
	}

	must(t, errors.Join(os.Remove(record+"/entry"), Arrived(t.Context(), b.host, b.from.Name, false)))
	if _, err := os.Stat(record); err == nil {
		t.Error("the record is left behind")
	}
}

func TestArrivalNeedsADurableDefinition(t *testing.T) {
	b := newRestoreBed(t)
	b.host.Images.Own = b.dir
	defer func(before string) { virt.DefinitionDir = before }(virt.DefinitionDir)
	virt.DefinitionDir = filepath.Join(b.dir, "loop")
	must(t, os.Symlink(virt.DefinitionDir, virt.DefinitionDir))
	if err := Arrived(t.Context(), b.host, b.from.Name, true); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("got %v, want the error of the flush", err)
	}
}
