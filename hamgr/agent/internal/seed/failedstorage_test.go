package seed

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestFailedStorageIsNotSeeded(t *testing.T) {
	s := newSite(t, t.TempDir())
	s.sender.node.Storage.NoteFailure(s.sender.disks.Path(0), "worn out")
	s.request(core.Seed)
	s.awaitProblem("worn out")
	if got := s.received.Load(); got > 0 {
		t.Errorf("got %d bytes from failed storage, want none", got)
	}
}

func TestSeedEndsWhenItsSourceFails(t *testing.T) {
	s := newSite(t, t.TempDir())
	s.request(core.Seed)
	s.awaitReady()
	s.sender.node.Storage.NoteFailure(s.sender.disks.Path(0), "worn out")
	s.awaitProblem("worn out")
}
