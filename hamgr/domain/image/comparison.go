package image

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/presence"
	"github.com/hamgr/hamgr/storage"
)

// After a failover, a guest runs from copies of its disks, and starting it from its older images would lose data. Each
// host therefore keeps a record of the images that a guest used last, which are called its newest images. This file
// compares a guest's current images with that record.
//
// Another image becomes the newest only on evidence. If either image cannot be examined, the record stays as it is, and
// the user decides. Each examination is limited by presence.Call.

// comparison has the facts from which CheckNewest decides whether a guest uses its newest images.
type comparison struct {
	record  diskRecord        // which images were the newest at the previous check
	running map[string]Image  // the images that the guest runs from, by target; nil if it is off
	defined map[string]Image  // the images in its definition, by target
	sources map[string]string // see diskRecord.Sources; for both running and defined
	run     virt.Run
	last    LastRun

	uuid, thisHost, diskDir string
	// sharedAndCurrent means that all running images are on shared storage, and are up to date there.
	sharedAndCurrent bool
	// noCopies means that disk_dir is known to have no copy of the guest.
	noCopies bool
}

// freshness is the result of comparing an image with the recorded newest image of the same disk.
type freshness int

const (
	outdated     freshness = iota // it lacks data, or that cannot be ruled out
	writtenLater                  // it is another file that was written later, perhaps a modified copy
	upToDate                      // it is the newest image, or a replica that hamgr has made since
)

// evaluate fills in the report, and returns the updated record.
func (c comparison) evaluate(report *apiv1.GuestDisks) diskRecord {
	report.Running, report.Reverted = c.run.ID != "", c.run.Reverted
	unrecorded := len(c.record.Disks) == 0 // for example after an upgrade of hamgr
	updated := diskRecord{
		Disks: c.running, Run: c.run.ID, Generation: c.last.Generation, Replaced: c.record.Replaced, AllKinds: true,
	}
	var rolledBack map[string]string // the outdated images that the guest runs from, by target
	switch {
	case !report.Running && unrecorded && (c.last.Host == "" || c.last.Host == c.thisHost):
		updated.Disks, updated.Replaced = c.defined, c.mayBeOutdated(c.defined)
	case !report.Running:
		updated = c.recordWithLaterCopies()
	case c.run.ID == c.record.Run, c.run.Migrated:
		// The guest has run without interruption, so its data is in whichever images it uses now.
	case c.ranElsewhereSince() && !c.sharedAndCurrent:
		report.Elsewhere = c.last.Host
		updated = c.record
	case unrecorded:
		updated.Replaced = c.mayBeOutdated(c.running)
	default: // The guest has been started since the previous check.
		rolledBack = c.runningImages(outdated)
		updated.Replaced = updated.Replaced || len(c.runningImages(writtenLater)) > 0 || c.anyPathLeadsElsewhere()
		if len(rolledBack) > 0 {
			updated = c.record
			updated.Older = slices.Compact(slices.Sorted(maps.Values(rolledBack)))
		}
	}
	updated.Identities, updated.Sources = c.identitiesFor(updated), c.sourcesFor(updated)

	report.Replaced = updated.Replaced
	c.record.Identities = updated.Identities
	for _, target := range slices.Sorted(maps.Keys(updated.Disks)) {
		file := c.describe(target, updated.Disks[target], report)
		file.Runs = rolledBack[target]
		report.Disks = append(report.Disks, file)
	}
	return updated
}

// successor returns the one of images that has taken the place of a disk's newest image. Another disk's newest image
// does not count, because targets can change. The exception is a missing disk beside an unknown image, which may be an
// older copy of it.
func (c comparison) successor(images map[string]Image, target string, newest Image) (Image, bool) {
	attached, recorded := slices.Collect(maps.Values(images)), slices.Collect(maps.Values(c.record.Disks))
	among := func(list []Image, image Image) bool {
		return slices.ContainsFunc(list, func(i Image) bool { return SameImage(i.Path, image.Path) })
	}
	anyUnknown := slices.ContainsFunc(attached, func(i Image) bool { return !among(recorded, i) })
	next, ok := images[target]
	ofOtherDisk := !SameImage(c.record.Disks[target].Path, next.Path) && among(recorded, next)
	return next, ok && (!ofOtherDisk || anyUnknown && !among(attached, newest))
}

// recordWithLaterCopies returns the record for a guest that is off. A defined image that was written after the recorded
// one becomes the newest, because a user may have copied the disk to another place.
func (c comparison) recordWithLaterCopies() diskRecord {
	updated := c.record
	updated.Disks = maps.Clone(c.record.Disks)
	for target, newest := range c.record.Disks {
		defined, ok := c.successor(c.defined, target, newest)
		if ok && c.freshness(newest.Path, defined.Path, time.Time{}) == writtenLater {
			updated.Disks[target], updated.Replaced = defined, true
		}
	}
	return updated
}

// runningImages returns the paths of the running images that have the given freshness, by target.
func (c comparison) runningImages(want freshness) map[string]string {
	paths := map[string]string{}
	for target, newest := range c.record.Disks {
		running, ok := c.successor(c.running, target, newest)
		if ok && c.freshness(newest.Path, running.Path, c.run.Started) == want {
			paths[target] = running.Path
		}
	}
	return paths
}

// describe returns the report's entry for one disk. Its Defined field is set if the next start would roll the disk
// back.
func (c comparison) describe(target string, newest Image, report *apiv1.GuestDisks) apiv1.DiskFile {
	file := apiv1.DiskFile{
		Target: target, Newest: newest.Path, Format: newest.Format, Own: virt.GenerationOf(c.diskDir, newest.Path) > 0,
	}
	if filepath.IsAbs(newest.Path) {
		switch info, answer := c.examine(newest.Path); {
		case answer.State == presence.Gone:
			file.Gone = true
		case answer.State != presence.Present:
			file.Error = answer.Err.Error()
		case info.Mode().IsRegular():
			file.Written = info.ModTime()
		}
	}

	if defined, ok := c.successor(c.defined, target, newest); ok && report.Elsewhere == "" {
		// A later copy also falls behind while the guest keeps writing to the newest image.
		f := c.freshness(newest.Path, defined.Path, time.Time{})
		if f == outdated || f == writtenLater && report.Running {
			file.Defined = defined.Path
		}
	}
	return file
}

// ranElsewhereSince reports whether the guest has run on another host since this host's record was written.
func (c comparison) ranElsewhereSince() bool {
	elsewhere := c.last.Host != "" && c.last.Host != c.thisHost
	return elsewhere && c.last.UUID == c.uuid && c.record.Generation < c.last.Generation
}

// mayBeOutdated judges the images of a guest that has no record. If the guest was ever protected, only images that
// hamgr has created are certain to be its newest. Earlier releases kept no record of network disks, so those pass if the
// guest has no copy here that could be newer.
func (c comparison) mayBeOutdated(images map[string]Image) bool {
	isForeign := func(i Image) bool {
		return virt.GenerationOf(c.diskDir, i.Path) == 0 && (!c.noCopies || !isNetworkID(i.Path))
	}
	return c.last.Host != "" && slices.ContainsFunc(slices.Collect(maps.Values(images)), isForeign)
}

// freshness compares the image at other with the newest image. If a QEMU is writing to other, started is its start
// time: modifications since then say nothing about what the file contained before.
func (c comparison) freshness(newest, other string, started time.Time) freshness {
	switch {
	case SameImage(newest, other), virt.GenerationOf(c.diskDir, other) > c.record.Generation:
		return upToDate
	case slices.ContainsFunc(c.record.Older, func(older string) bool { return SameImage(older, other) }):
		return outdated
	case c.record.mayHaveMissed(other) && c.wasGivenUp(newest):
		return writtenLater
	case !filepath.IsAbs(newest) || !filepath.IsAbs(other): // Only QEMU can open such an image.
		return outdated
	}
	return c.compareFiles(newest, other, started)
}

// wasGivenUp reports whether the guest has been replicated without an image, or the user has deleted it.
func (c comparison) wasGivenUp(path string) bool {
	if virt.GenerationOf(c.diskDir, path) == 0 {
		return false
	}
	if _, answer := c.examine(path); answer.State == presence.Gone {
		return true
	}
	detached, _ := storage.Detached(filepath.Dir(path)) // An error proves nothing.
	return slices.Contains(detached, path)
}

// compareFiles is freshness for two different paths.
func (c comparison) compareFiles(newest, other string, started time.Time) freshness {
	otherStat, err := statImage(context.Background(), other)
	if err != nil {
		return outdated
	}

	newestStat, answer := c.examine(newest)
	switch {
	case answer.State == presence.Gone:
		return writtenLater // The newest image was moved, or was merged into the other one.
	case answer.State != presence.Present && c.wasRenamed(newest, other):
		return writtenLater
	case answer.State != presence.Present:
		return outdated
	case os.SameFile(newestStat, otherStat):
		return upToDate
	case createdAfter(other, newestStat.ModTime()):
		return writtenLater
	case !newestStat.Mode().IsRegular() || !otherStat.Mode().IsRegular(): // Devices have no useful modification time.
		return outdated
	case !otherStat.ModTime().After(newestStat.ModTime()), !started.IsZero() && otherStat.ModTime().After(started):
		return outdated
	}
	return writtenLater
}

// createdAfter reports whether path is a regular file whose creation time is known and is later than t.
func createdAfter(path string, t time.Time) bool {
	st, err := presence.Call(context.Background(), path, func() (st unix.Statx_t, err error) {
		err = asuser.OrOwner(path, func() error {
			return unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME|unix.STATX_TYPE, &st)
		})
		return st, err
	})
	known := err == nil && st.Mask&unix.STATX_BTIME != 0 && st.Mode&unix.S_IFMT == unix.S_IFREG
	return known && time.Unix(st.Btime.Sec, int64(st.Btime.Nsec)).After(t)
}
