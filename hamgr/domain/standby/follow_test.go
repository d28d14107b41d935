package standby

import (
	"path/filepath"
	"strings"
	"testing"
)

// The test driver cannot change media, so every attempt fails.
func TestFollowNamesTheCause(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "drivers.iso")
	withCD := func(source string) string {
		return testDomain("cause", "", "<disk type='file' device='cdrom'>"+source+"<target dev='hda'/></disk>")
	}
	empty, inserted := withCD(""), withCD("<source file='"+missing+"'/>")
	s := testStandby(t, empty)
	for _, step := range []struct{ last, now, want, unwanted string }{
		{empty, inserted, "the medium in hda (" + missing + " is missing on that host; copy it", "solo"},
		{inserted, empty, "; fix that, undo the change, or run hamgr solo cause -- true", "virError"},
		{empty, empty, "the medium in hda (", missing}, // The failed removal is tried again.
		{empty, strings.Replace(empty, "<vcpu>2", "<vcpu>3", 1), "vcpu (run hamgr solo cause -- true", missing},
	} {
		lacks, err := s.Follow(t.Context(), empty, step.last, step.now)
		if got := strings.Join(lacks, ", "); err != nil || !strings.Contains(got, step.want) || strings.Contains(got, step.unwanted) {
			t.Errorf("got %q (%v), want %q without %q", got, err, step.want, step.unwanted)
		}
	}
}
