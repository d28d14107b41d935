package diskmirror

import (
	"log/slog"
	"strings"
	"sync"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/test/check"
)

// mirrorWithoutQEMU returns a mirror on libvirt's test driver, where every QMP command fails.
func mirrorWithoutQEMU(t *testing.T, volumes ...image.Disk) *Mirror {
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { h.Close() })
	m := &Mirror{ctx: t.Context(), libvirt: h, exporting: new(sync.Mutex), queue: newQueue(t.Context(), func(error) {})}
	m.session.Policy.Domain, m.session.Info.Domain, m.session.Volumes = "test", &libvirtxml.Domain{}, volumes
	m.monitor = func() *qmp.Client { return h.Monitor("test") }
	m.log = slog.New(slog.DiscardHandler)
	t.Cleanup(m.disconnect)
	return m
}

func TestOldDataIsReadOnlyOnceTheJobsAreInSync(t *testing.T) {
	m := mirrorWithoutQEMU(t)
	want := m.awaitCopy()
	if got := m.copy(); got == nil || want == nil || got.Error() != want.Error() {
		t.Errorf("got %v, want only the failure of the wait, %v", got, want)
	}
}

func TestJobThatCannotStartEndsTheCopy(t *testing.T) {
	m := mirrorWithoutQEMU(t, image.Disk{Target: "vda", Node: "a", Size: 512})
	if err := m.copy(); err == nil || !strings.Contains(err.Error(), "mirror disk vda") {
		t.Errorf("got %v, want an error that names the disk", err)
	}

	m = mirrorWithoutQEMU(t, m.session.Volumes...)
	if err := m.startCopy(0, m.mirrored()[0]); err == nil || len(m.conns) > 0 {
		t.Errorf("got %v and %d connections, want an error and none", err, len(m.conns))
	}
}
