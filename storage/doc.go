// Package storage keeps replicas: the last committed checkpoint of a guest that runs
// elsewhere. The image of its main RAM is a file that a waiting QEMU has mapped, so a
// restore copies nothing; the other RAM blocks are files beside it. All of them are zero at first, and a zero
// page is only written where another was before: most pages of a large guest are zero.
//
// A checkpoint is staged whole in memory, checked, and only then applied: whatever
// ends early, the images are those of the last commit (invariant I4). If applying
// itself fails, the replica is broken and says so; it never passes for whole.
//
// The guest's disks are a part of the replica (Disk, Disks). They are files of their own, on a real
// disk: what the guest writes in an epoch is staged and applied as its pages are. The only goroutines
// are those in which files are read ahead, written back and flushed, and a resync is merged.
//
// A copy is one set of a guest's disk images in a directory. A session is one replication connection from the primary,
// and a commit is a checkpoint that was applied to the images. The mark is the metadata file that names the last commit.
//
// Start with replica.go for the memory, and disks.go for the disks.
//
//	memory         stage.go, image.go, hotpages.go, mappedfile.go, memoryreserve.go, sharedmemory.go, fork.go
//	disk images    diskfile.go, overlay*.go, table.go, pool*.go
//	owners' images ownoverlay.go, baseholes.go, sumoverlay.go
//	a copy's life  open.go, continue.go, flush.go, seal.go, promote.go, demote.go, remove.go
//	metadata       info.go, inspect.go, mark.go, metadata.go, manifest.go, labels.go
//	resyncs        checksums.go, staging.go, stagedwrite.go, merge.go
//	speed          pacing.go, writeback.go, prefetch.go
//	readers        snapshot*.go, view.go, seed.go, changes.go
//	free space     space.go, claim.go, reserve.go, nospace.go, evict*.go
//	failures       failure.go, healthcheck.go, stall.go
//	rollbacks      imageversion.go, rollback.go, altered.go
package storage
