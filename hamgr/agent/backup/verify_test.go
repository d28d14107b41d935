package backup

import (
	"bytes"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestChecksumsComeFromTheDevice makes the device fail while the page cache still has the block. The checksum must
// change, so that the block counts as a mismatch.
func TestChecksumsComeFromTheDevice(t *testing.T) {
	c, s := newSite(t)
	c.flush(s)
	s.set.enlist(s)
	q := apiv1.ChecksumRequest{Generation: s.hello.Generation, Count: 1}
	defer s.set.Checksums(t.Context(), "g1", apiv1.ChecksumRequest{Generation: q.Generation, End: true})
	healthy, err := s.set.Checksums(t.Context(), "g1", q)
	must(t, err)
	must(t, c.volume.FailIO())
	failing, err := s.set.Checksums(t.Context(), "g1", q)
	if err != nil || len(failing) != len(healthy) || bytes.Equal(failing, healthy) {
		t.Errorf("got checksum %x and error %v, want another checksum than %x", failing, err, healthy)
	}
	q.Generation++
	if _, err := s.set.Checksums(t.Context(), "g1", q); err == nil {
		t.Error("got checksums for another generation, want an error")
	}
}

func TestUnrepairedReplicaFails(t *testing.T) {
	c, s := newSite(t)
	s.set.enlist(s)
	_, err := s.set.Checksums(t.Context(), "g1", apiv1.ChecksumRequest{Generation: s.hello.Generation, Damaged: true})
	must(t, err)
	s.flushDisks() // It returns when the replica has failed.
	c.work.Wait()
	if p := c.guest(); p.Phase != core.Solo || p.Spare.Node != "" {
		t.Errorf("got phase %s and stale replica %+v, want solo and none", p.Phase, p.Spare)
	}
	c.wantEvent(core.GoSolo, errRepairLost.Error())
	must(t, s.End())
	c.wantStates(core.CopyFailed)
}
