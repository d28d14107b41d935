package diskstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
)

// TrialDir is the subdirectory with the empty disks of a trial start, in the store or in a copy's directory.
const TrialDir = "trial"

// Reasons why Delete keeps a copy.
var (
	ErrNeeded = errors.New("no newer copy is known to contain its writes")
	ErrInUse  = errors.New("it is in use")
)

// Deletion is what Delete needs to know about the world outside the store.
type Deletion struct {
	// State returns the newest state of the cluster.
	State func() core.State
	// InUse reports whether a guest on this host uses one of the files. It may be slow.
	InUse func(files []string) (bool, error)
	// Lock keeps sessions from moving or opening the copy.
	Lock sync.Locker
}

// Delete removes a copy if protocol.MayDelete allows it and nothing uses it. The copy stays if either cannot be
// determined. Delete returns the files in the directory that hamgr did not create, which always stay.
func (s Store) Delete(c Copy, d Deletion) (foreign []string, err error) {
	// The file system frees the blocks of an open file only when it is closed, which is after d.Lock was released.
	var open []int
	err = s.Release(c, d, func() error {
		if _, err := storage.Remove(filepath.Join(c.Dir, TrialDir)); err != nil { // left by a process that was killed
			return err
		}
		for _, path := range c.Info.Files {
			if fd, err := unix.Open(storage.DataOf(path), unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0); err == nil {
				open = append(open, fd)
			}
		}
		foreign, err = storage.Remove(c.Dir)
		return err
	})
	for _, fd := range open {
		unix.Close(fd)
	}
	if err != nil {
		return foreign, err
	}

	d.Lock.Lock()
	defer d.Lock.Unlock()
	_ = os.Remove(c.Dir)               // NFS keeps a directory until its deleted files are closed.
	_ = os.Remove(filepath.Dir(c.Dir)) // This fails unless it was the guest's last copy.
	return foreign, nil
}

// Release calls dispose, with d.Lock held, if the content of a copy may be deleted or overwritten.
func (s Store) Release(c Copy, d Deletion, dispose func() error) error {
	if !mayDelete(c, d.State()) {
		return ErrNeeded
	}
	switch image, err := storage.Dependent(c.Dir); {
	case err != nil:
		return err
	case image != "":
		return fmt.Errorf("%w as the backing file of %s", ErrInUse, image)
	}
	switch found, err := storage.HasSnapshots(c.Info.Files...); {
	case err != nil:
		return fmt.Errorf("check whether it has snapshots: %w", err)
	case found:
		return fmt.Errorf("%w by internal snapshots, which no other copy has", ErrInUse)
	}
	switch used, err := d.InUse(c.Info.Files); {
	case err != nil:
		return fmt.Errorf("check whether it is in use: %w", err)
	case used:
		return ErrInUse
	}

	// The checks above take time, in which the copy may have been promoted or have become the newest one.
	d.Lock.Lock()
	defer d.Lock.Unlock()
	state := d.State()
	now := s.inspect(Guest{Name: c.Domain, UUID: c.UUID}, c.DirGeneration, state)
	if !mayDelete(now, state) || now.Role != c.Role || now.Info.State != c.Info.State ||
		!slices.Equal(now.Info.Files, c.Info.Files) {
		return ErrNeeded
	}
	return dispose()
}

func mayDelete(c Copy, state core.State) bool {
	return protocol.MayDelete(c.Copy, state.DiskCopies(c.Domain, c.UUID))
}

// MayDelete reports whether the rules allow the deletion of the copy in a generation's directory.
func (s Store) MayDelete(g Guest, generation uint64, state core.State) bool {
	return mayDelete(s.inspect(g, generation, state), state)
}

// RemoveEmpty removes the directories that contain neither a copy nor a user's files. They are left by a process that
// was killed, or by a user who has removed their files since. Nobody may be creating a copy meanwhile.
func (s Store) RemoveEmpty(g Guest) {
	generations, _ := s.generations(g) // the next call tries again
	for _, generation := range generations {
		dir := s.CopyDir(g, generation)
		if files, err := storage.Files(dir); err == nil && len(files) == 0 {
			_, _ = storage.Remove(filepath.Join(dir, TrialDir))
			storage.RemoveEmpty(dir)
		}
	}
	_ = unix.Rmdir(s.GuestDir(g))
}
