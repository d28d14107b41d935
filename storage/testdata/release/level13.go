//go:build !level14

package main

import (
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file calls the storage package of the releases up to level 13.

var isReplica, isWhole = storage.IsReplica, storage.IsWhole

func create(dir, session string) (*storage.Disks, error) {
	return storage.CreateDisks(dir, session, disks)
}

// resume returns nil if the copy cannot be resumed.
func resume(old, dir, session string, known []wire.Moment) *storage.Disks {
	d, _ := storage.ReopenDisks(old, dir, session, disks, known)
	return d
}
