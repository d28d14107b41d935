//go:build !level14

package main

import "github.com/hamgr/hamgr/storage"

// This file calls the storage package of the releases up to level 13.

func create(dir, session string) (*storage.Disks, error) {
	return storage.CreateDisks(dir, session, disks)
}

func classify(string) { panic("no host can be downgraded to this release") }
