package storage

import "slices"

// A pool can be restored from a backup or rolled back without the copy's metadata. Each flush therefore records the
// versions of the images in pools, and Inspect compares them with the files. A sealed copy is pinned while its images
// must have exactly the recorded modification times. Otherwise hamgr itself may have touched them since, and only an
// older time or another file shows a change.
//
// A time does not prove that the content differs. An altered copy is therefore Unclean rather than Failed: an operator
// can still boot it, and a checksum resync can use its blocks.

// noBoot matches no boot ID, so note.fits rejects an unsealed note that contains it.
const noBoot = "none"

// imagesInPools returns the files in pools that have the data of the images.
func (d *Disks) imagesInPools() (files []string) {
	for i := range d.disks {
		if data := DataOf(d.Path(i)); data != d.Path(i) {
			files = append(files, data)
		}
	}
	return files
}

// poolVersions returns the versions of the images in pools.
func (d *Disks) poolVersions() (versions []FileVersion) {
	for _, file := range d.imagesInPools() {
		found, _ := VersionsOf([]string{file}) // Some file systems cannot tell.
		versions = append(versions, found...)
	}
	return versions
}

// changedSince reports whether a file differs from its recorded version, or cannot be examined.
func changedSince(then FileVersion) bool {
	now, err := VersionsOf([]string{then.Path})
	return err != nil || !now[0].SameWrites(then)
}

// pin makes the recorded versions of a sealed replica binding, if its images still have them. The caller holds d.mu,
// and nothing may touch the images any more. The mark is not flushed, because the unpinned one is still valid.
func (d *Disks) pin() error {
	n := d.noted
	if d.mark == nil || !n.Unpinned || d.kept || d.broken != nil {
		return nil
	}
	record, _, err := flushRecordIn(d.dir).Load()
	if err != nil || slices.ContainsFunc(record.Images, changedSince) {
		return err
	}

	n.Unpinned = false
	return d.rewriteMark(n)
}

// withUnpinned returns a copy of n that allows hamgr to touch sealed images in pools, for example to reserve space.
func (d *Disks) withUnpinned(n note) note {
	n.Unpinned = n.Sealed && len(d.imagesInPools()) > 0
	return n
}

// markUnclean durably records that an altered copy is Unclean, because the next flush will record its new versions.
func (d *Disks) markUnclean(info Info) error {
	n := d.noted
	// Without a flush record, the copy could not be booted again. A staged resync gets one from its merge.
	if info.flushed.Session == "" && n.Later == "" {
		if err := flushRecordIn(d.dir).Store(flushRecord{Session: n.Session, Until: info.Until}); err != nil {
			return err
		}
	}
	return d.syncMark(n.unclean())
}

// unclean returns a copy of n that never fits, and whose base does not either.
func (n note) unclean() note {
	n.Sealed, n.Unpinned, n.Boot = false, false, noBoot
	if n.Base != nil {
		n.Base = new(n.Base.unclean())
	}
	return n
}
