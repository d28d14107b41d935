//go:build level14

package main

import (
	"fmt"

	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file calls the storage package of the releases since level 14.

func create(dir, session string) (*storage.Disks, error) {
	return storage.CreateDisksIn(dir, session, disks, nil)
}

// classify prints what the release's agent would conclude. It deletes an unfinished replica immediately.
func classify(dir string) {
	switch info := storage.Inspect(dir); {
	case info.Role != storage.RoleReplica:
		fmt.Print("primary")
	case info.Commit.Epoch == 0:
		fmt.Print("unfinished")
	default:
		resume := &storage.Resume{Known: []wire.Moment{{Session: "a", Epoch: 1}}, Dir: dir + "0"}
		d, err := storage.Open(dir, storage.OpenOptions{Session: "b", Disks: disks, Resume: resume})
		if err != nil {
			fmt.Print("kept")
			return
		}
		must(d.Close())
		fmt.Print("resumed")
	}
}
