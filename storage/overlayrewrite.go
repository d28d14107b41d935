package storage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// QEMU puts a new cluster into the first free place, so an overlay from which a guest has run no longer has the layout
// that a replica needs. This file copies its clusters into one that does. The base is not read.

const (
	// clusterAddress masks the offset in an entry of a qcow2 table.
	clusterAddress = 1<<56 - 1<<9
	// compressedCluster is a flag in an entry of a level 2 table.
	compressedCluster = 1 << 62
	// rewriteBatch is the number of clusters between two flushes.
	rewriteBatch = 4096
)

// AddOverlays prepares the primary copy in dir for Demote. It gives each disk that has one of the bases an own overlay
// with the layout of a replica. That is empty, except for the targets in ranFrom, which keep the content of their present
// overlays. The guest's disks therefore stay the same even if AddOverlays is interrupted. Nothing may be using the copy.
func AddOverlays(ctx context.Context, dir string, disks []wire.Disk, pools Pools, bases Bases, ranFrom []string) error {
	d := newDisks(dir, "", disks)
	d.layOver(bases)
	for i, disk := range d.disks {
		if !d.isOwn(i) {
			continue
		}
		if err := d.addOverlay(ctx, i, pools[disk.Target], slices.Contains(ranFrom, disk.Target)); err != nil {
			return fmt.Errorf("storage: write the overlay of disk %s in %s: %w", disk.Target, dir, err)
		}
	}
	return nil
}

func (d *Disks) addOverlay(ctx context.Context, i int, pool string, replaces bool) (err error) {
	path, temporary := d.Path(i), d.Path(i)+stagingSuffix
	if isMissing(path) == replaces || !isMissing(filepath.Join(d.dir, d.disks[i].Target+".raw")) {
		return errors.New("the copy may have another image of that disk than the guest had")
	}
	if replaces {
		pool = poolOf(path)
	}
	if err := errors.Join(Record(filepath.Split(path)), RemoveImage(temporary), durable.Remove(path+tableSuffix)); err != nil {
		return err
	}
	file, err := createImage(temporary, pool)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close(), RemoveImage(temporary)) }()

	disk, l := d.disks[i], newOwnLayout(d.disks[i].Size)
	if err := l.format(file, disk.Size, *disk.Backing); err != nil {
		return err
	}
	if replaces {
		to, err := rewriteTarget(file, &l)
		if err != nil {
			return err
		}
		if err := copyClusters(ctx, DataOf(path), to, disk); err != nil {
			return err
		}
		if err := to.writeInSteps(); err != nil {
			return err
		}
	}
	if _, err := setBaseRecord(temporary, BaseRecord{BaseVersion: disk.Base}); err != nil {
		return err
	}
	base, _ := d.bases.Of(disk.Target)
	if err := errors.Join(file.Sync(), labelBases(d.dir, Bases{base})); err != nil {
		return err
	}

	from, to := temporary, path
	if replaces { // A link into a pool stays as it is.
		from, to = DataOf(temporary), DataOf(path)
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(to))
}

// copyClusters writes what the overlay at path holds itself to another overlay of the same disk.
func copyClusters(ctx context.Context, path string, to *diskFile, disk wire.Disk) error {
	from, err := safepath.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()
	l1, err := readL1(from, disk)
	if err != nil {
		return err
	}

	c := clusterCopy{from: from, to: to, size: disk.Size, buf: make([]byte, cluster)}
	table := make([]byte, cluster)
	for i := range uint64(len(l1) / 8) {
		at := be.Uint64(l1[8*i:]) & clusterAddress
		if at == 0 || sparse.InFile(from, at, cluster, 0) > 0 {
			continue
		}
		if _, err := from.ReadAt(table, int64(at)); err != nil {
			return err
		}
		for n := range uint64(perTable) {
			if err := c.copy(ctx, (i*perTable+n)*cluster, table[n*tableEntry:]); err != nil {
				return err
			}
		}
	}
	return c.writeZeroes()
}

// readL1 returns the level 1 table of an overlay, if it still describes the same disk in the way that hamgr does.
func readL1(f *os.File, disk wire.Disk) ([]byte, error) {
	h, err := qcow2.ReadHeader(f)
	if err != nil {
		return nil, err
	}
	backing, err := qcow2.BackingFile(f)
	if err != nil {
		return nil, err
	}
	tables := divideUp(disk.Size, perTable*cluster)
	if h.ClusterBits != clusterBits || h.Features != qcow2.ExtendedL2 || h.Size != disk.Size ||
		uint64(h.L1Entries) < tables || backing != disk.Backing.File {
		return nil, fmt.Errorf("another program has changed the header of %s", f.Name())
	}
	l1 := make([]byte, 8*tables)
	_, err = f.ReadAt(l1, int64(h.L1Offset))
	return l1, err
}

// clusterCopy is the state of copyClusters.
type clusterCopy struct {
	from   *os.File
	to     *diskFile
	size   uint64 // of the disk
	buf    []byte
	zeroes extent // adjacent discarded clusters that are not written yet
	copied int    // clusters with data
}

// copy copies the cluster that begins at start in the disk, and has this entry in its table.
func (c *clusterCopy) copy(ctx context.Context, start uint64, entry []byte) error {
	place, sectors := be.Uint64(entry), be.Uint64(entry[8:])
	data, zero := uint32(sectors), uint32(sectors>>32)
	switch {
	case place&compressedCluster != 0:
		return fmt.Errorf("%s has compressed clusters", c.from.Name())
	case sectors == 0 || start >= c.size:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}

	buf := c.buf[:min(cluster, c.size-start)]
	if ^zero == 0 {
		if c.zeroes.offset+c.zeroes.length != start || c.zeroes.length >= atOnce*cluster {
			if err := c.writeZeroes(); err != nil {
				return err
			}
			c.zeroes.offset = start
		}
		c.zeroes.length += uint64(len(buf))
		return nil
	}

	if clear(buf); data != 0 {
		if err := readSparse(c.from, buf, int64(place&clusterAddress)); err != nil {
			return err
		}
	}
	for s := range len(buf) / sector {
		if zero>>s&1 == 1 {
			clear(buf[s*sector:][:sector])
		}
	}
	if err := c.to.writeSectors(start, buf, uint64(data|zero)); err != nil {
		return err
	}
	if c.copied++; c.copied%rewriteBatch != 0 {
		return nil
	}
	if v, err := capacityAt(c.to.Name()); err == nil && v.room() < rewriteBatch*cluster {
		return errReserved(c.to)
	}
	if err := c.to.writeInSteps(); err != nil {
		return err
	}
	return c.to.syncData() // This keeps the end of the copy as quick as the rest.
}

// rewriteTarget returns a new overlay as a diskFile that counts no changes, and has only one descriptor.
func rewriteTarget(file *os.File, l *layout) (*diskFile, error) {
	f := &diskFile{File: file, poll: file, overlay: l, changing: true}
	err := f.examine()
	if err == nil {
		_ = takeUnreported(f.opened) // See newDiskFile.
	}
	return f, err
}

// writeInSteps prepares the flush of a rewriteTarget, and returns the error that this has taken from that flush.
func (f *diskFile) writeInSteps() error {
	f.prepareFlush(func() {})
	return takeUnreported(f.opened)
}

func (c *clusterCopy) writeZeroes() error {
	w := wire.DiskWrite{Offset: c.zeroes.offset, Length: c.zeroes.length}
	c.zeroes = extent{}
	return c.to.write(w)
}
