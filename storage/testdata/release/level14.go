//go:build level14

package main

import (
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file calls the storage package of the releases since level 14.

func isReplica(dir string) bool { return storage.Inspect(dir).Role == storage.RoleReplica }

func isWhole(dir string) bool { return storage.Inspect(dir).Commit.Epoch > 0 }

func create(dir, session string) (*storage.Disks, error) {
	return storage.CreateDisksIn(dir, session, disks, nil)
}

// resume returns nil if the copy cannot be resumed.
func resume(old, dir, session string, known []wire.Moment) *storage.Disks {
	options := storage.OpenOptions{Session: session, Disks: disks, Resume: &storage.Resume{Known: known, Dir: dir}}
	d, err := storage.Open(old, options)
	if err != nil {
		return nil
	}
	return d
}
