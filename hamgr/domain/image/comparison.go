package image

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
)

// After a failover, a guest runs from copies of its disks, and starting it from its older images would lose data. Each
// host therefore keeps a record of the images that a guest used last, which are called its newest images. This file
// compares a guest's current images with that record.
//
// Another image becomes the newest only on evidence. If either image cannot be examined, or the evidence fits an older
// image too, the record stays as it is, and the user decides. Each examination is limited by storageid.Call.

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
	// atShutdown leaves the data of templates to the next check, which does not hold the guest's lock.
	atShutdown bool
}

// evaluate fills in the report, and returns the updated record.
func (c comparison) evaluate(report *apiv1.GuestDisks) diskRecord {
	report.Running, report.Reverted = c.run.ID != "", c.run.Reverted
	unrecorded := len(c.record.Disks) == 0 // for example after an upgrade of hamgr
	updated := diskRecord{
		Disks: c.running, Run: c.run.ID, Generation: c.last.Generation, Replaced: c.record.Replaced, AllKinds: true,
	}
	rolledBack := map[string]string{} // the outdated and undecided images that the guest runs from, by target
	switch {
	case !report.Running && unrecorded && (c.last.Host == "" || c.last.Host == c.thisHost):
		updated.Disks, updated.Replaced = c.defined, c.mayBeOutdated(c.defined)
	case !report.Running:
		updated = c.recordWithLaterCopies()
	case c.run.ID == c.record.Run, c.run.Migrated:
		// The guest has run without interruption, so its data is in whichever images it uses now.
		updated.Readdressed = c.record.Readdressed
	case c.ranElsewhereSince() && !c.sharedAndCurrent:
		report.Elsewhere = c.last.Host
		updated = c.record
	case unrecorded:
		updated.Replaced = c.mayBeOutdated(c.running)
	default: // The guest has been started since the previous check.
		found := c.runningImages()
		updated.Replaced = updated.Replaced || c.runsFromUnprovenImage(found[writtenLater])
		maps.Copy(rolledBack, found[outdated])
		maps.Copy(rolledBack, found[undecided])
		if len(rolledBack) > 0 {
			updated = c.record
			updated.Older, updated.Undecided = sortedPaths(found[outdated]), sortedPaths(found[undecided])
		}
	}
	updated.Identities, updated.Sources = c.identitiesFor(updated), c.sourcesFor(updated)
	c.record.Identities = updated.Identities
	updated.Contents = c.contentsFor(updated)
	c.record.Older = slices.Concat(c.record.Older, updated.Older)

	report.Replaced = updated.Replaced
	for _, target := range slices.Sorted(maps.Keys(updated.Disks)) {
		report.Disks = append(report.Disks, c.describe(target, updated.Disks[target], rolledBack[target], report))
	}
	return updated
}

func sortedPaths(byTarget map[string]string) []string {
	return slices.Compact(slices.Sorted(maps.Values(byTarget)))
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

// recordWithLaterCopies returns the record for a guest that is off. A defined image that continues the recorded one
// becomes the newest, because a user may have copied the disk to another place.
func (c comparison) recordWithLaterCopies() diskRecord {
	updated, doubtful := c.record, map[string]string{}
	updated.Disks = maps.Clone(c.record.Disks)
	for target, newest := range c.record.Disks {
		updated.Replaced = updated.Replaced || c.wasCopiedInPlace(newest.Path) && !c.isExactCopy(newest.Path, newest.Path)
		defined, ok := c.successor(c.defined, target, newest)
		if !ok {
			continue
		}
		switch f := c.freshness(newest.Path, defined.Path, time.Time{}); {
		case f == writtenLater:
			updated.Disks[target] = defined
			updated.Replaced = updated.Replaced || !c.isExactCopy(newest.Path, defined.Path)
		case f == upToDate && isNetworkID(defined.Path): // The record follows the addresses of its servers.
			updated.Disks[target] = defined
		case f == undecided:
			doubtful[target] = defined.Path
		}
	}
	updated.Undecided = sortedPaths(doubtful)
	return updated
}

// runsFromUnprovenImage reports whether the guest has been started from other files than the recorded ones, which may
// lack some of its writes. later has the images that are at new paths, by target.
func (c comparison) runsFromUnprovenImage(later map[string]string) bool {
	for target, path := range later {
		if !c.isExactCopy(c.record.Disks[target].Path, path) {
			return true
		}
	}
	for _, image := range c.running {
		if c.checkStorage(image.Path) == nil {
			continue
		}
		if !c.wasCopiedInPlace(image.Path) || !c.isExactCopy(image.Path, image.Path) {
			return true
		}
	}
	return false
}

// runningImages returns the paths of the running images, by their freshness and their target.
func (c comparison) runningImages() map[freshness]map[string]string {
	paths := map[freshness]map[string]string{outdated: {}, undecided: {}, writtenLater: {}, upToDate: {}}
	for target, newest := range c.record.Disks {
		if running, ok := c.successor(c.running, target, newest); ok {
			paths[c.freshness(newest.Path, running.Path, c.run.Started)][target] = running.Path
		}
	}
	return paths
}

// readdressed returns the defined names of the running network disks that differ only in their servers.
func (c comparison) readdressed() map[string]string {
	names := map[string]string{}
	for target, running := range c.running {
		if defined := c.defined[target].Path; mayBeSameImage(running.Path, defined) {
			names[running.Path] = defined
		}
	}
	return nilIfEmpty(names)
}

// describe returns the report's entry for one disk. Its Defined field is set if the next start could roll the disk
// back. runs is the image that the guest runs from, if that is not the newest.
func (c comparison) describe(target string, newest Image, runs string, report *apiv1.GuestDisks) apiv1.DiskFile {
	file := apiv1.DiskFile{
		Target: target, Newest: newest.Path, Format: newest.Format, Own: virt.GenerationOf(c.diskDir, newest.Path) > 0,
		Runs: runs,
	}
	if filepath.IsAbs(newest.Path) {
		switch info, answer := c.examine(newest.Path); {
		case answer.State == storageid.Gone:
			file.Gone = true
		case errors.Is(answer.Err, errUnrecognized):
			file.Error, file.Uncertain = answer.Err.Error(), answer.Err.Error()
		case answer.State != storageid.Present:
			file.Error = answer.Err.Error()
		case info.Mode().IsRegular():
			file.Written = info.ModTime()
		}
	}

	if defined, ok := c.successor(c.defined, target, newest); ok && report.Elsewhere == "" {
		// A later copy also falls behind while the guest keeps writing to the newest image.
		f := c.freshness(newest.Path, defined.Path, time.Time{})
		if f == outdated || f == undecided || f == writtenLater && report.Running {
			file.Defined = defined.Path
		}
		if f == undecided {
			file.Uncertain = explainUndecided(defined.Path, report.Running && runs == "")
		}
	}
	return file
}

// explainUndecided says why an image cannot be judged. It returns "" if the guest is writing to another file, because
// that settles the question.
func explainUndecided(path string, newestInUse bool) string {
	switch {
	case isNetworkID(path):
		return "they have no server in common, but the servers may only have new addresses"
	case newestInUse:
		return ""
	}
	return fmt.Sprintf("%s has a later time, but so would an old image that was copied", path)
}

// ranElsewhereSince reports whether the guest has run on another host since this host's record was written.
func (c comparison) ranElsewhereSince() bool {
	elsewhere := c.last.Host != "" && c.last.Host != c.thisHost
	return elsewhere && c.last.UUID == c.uuid && c.record.Generation < c.last.Generation
}

// mayBeOutdated judges the images of a guest that has no record. If the guest was ever protected, only images that
// hamgr has created are certain to be its newest. Releases below level 9 kept no record of network disks, so those pass
// if the guest has no copy here that could be newer.
func (c comparison) mayBeOutdated(images map[string]Image) bool {
	isForeign := func(i Image) bool {
		return virt.GenerationOf(c.diskDir, i.Path) == 0 && (!c.noCopies || !isNetworkID(i.Path))
	}
	return c.last.Host != "" && slices.ContainsFunc(slices.Collect(maps.Values(images)), isForeign)
}
