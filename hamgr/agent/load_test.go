package agent

import (
	"errors"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TestMeasureLoadReportsFailures uses the guest "test" of libvirt's test driver, which has no QEMU to measure.
func TestMeasureLoadReportsFailures(t *testing.T) {
	a := newBench(t).a
	close(a.ready)
	got, err := a.MeasureLoad(t.Context(), "test", "h9")
	if err != nil || got.MemoryBytes == 0 || got.VCPUs == 0 {
		t.Fatalf("got %+v and error %v, want the guest's size and no error", got, err)
	}
	if got.DirtyRate != nil || got.DirtyError == "" {
		t.Errorf("got the dirty rate %v and error %q, want only an error", got.DirtyRate, got.DirtyError)
	}
	if got.LinkRate != 0 || !strings.Contains(got.LinkError, `no host "h9"`) {
		t.Errorf("got the link rate %d and error %q, want only an error that names h9", got.LinkRate, got.LinkError)
	}
	if _, err := a.MeasureLoad(t.Context(), "missing", "h9"); !errors.Is(err, apiv1.ErrNoDomain) {
		t.Errorf("missing guest: got error %v, want %v", err, apiv1.ErrNoDomain)
	}
}
