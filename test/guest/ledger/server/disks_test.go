package server

import (
	"os"
	"syscall"
	"testing"
)

func TestAdoptForgetsFailedWrites(t *testing.T) {
	path := newDisk(t)
	s := withDisk(t, path)
	written(t, s, 20)
	must(t, os.Truncate(path, 0))
	must(t, os.Truncate(path, 16<<20))
	s.disks.note(s.disks.list[0], syscall.EIO, func(*DiskState) {})

	var state DiskState
	get(t, s, "/disk/check", &state)
	if state.IOErrors != 1 || state.Bad != 2 {
		t.Errorf("got %+v, want one I/O error and one mismatch", state)
	}

	get(t, s, "/disk/adopt", &state)
	get(t, s, "/disk/check", &state)
	if state.IOErrors != 0 || state.Bad != 0 {
		t.Errorf("got %+v after adopting the disk, want no errors", state)
	}
}
