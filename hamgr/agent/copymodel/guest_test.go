package copymodel

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
)

const (
	sectorSize = 512
	// pageSectors is the unit of allocation, and blockSectors that of checksums and dirty bitmaps.
	pageSectors  = 4096 / sectorSize
	blockSectors = wire.SumBlock / sectorSize
	// keptBitmaps is how many commits a primary can resync from.
	keptBitmaps = 3
)

// content is a guest's disks by target. Each byte stands for a sector that is filled with it. A content never changes.
type content map[string][]byte

func (c content) targets() []string { return slices.Sorted(maps.Keys(c)) }

// with returns a content in which one disk is replaced, or removed if sectors is nil.
func (c content) with(target string, sectors []byte) content {
	c = maps.Clone(c)
	if c[target] = sectors; sectors == nil {
		delete(c, target)
	}
	return c
}

// allocated returns the space that a copy takes, in bytes.
func (c content) allocated() int64 { return c.allocatedIn(pageSectors) }

// allocatedIn returns the size of the data if holes of fewer sectors than unit are filled.
func (c content) allocatedIn(unit int) (total int64) {
	for _, sectors := range c {
		for part := range slices.Chunk(sectors, unit) {
			if !wire.IsZero(part) {
				total += int64(unit) * sectorSize
			}
		}
	}
	return total
}

var filledSectors = func() (all [256][]byte) {
	for value := range all {
		all[value] = bytes.Repeat([]byte{byte(value)}, sectorSize)
	}
	return all
}()

// expand returns the data that sectors stand for.
func expand(sectors []byte) []byte {
	data := make([]byte, 0, len(sectors)*sectorSize)
	for _, value := range sectors {
		data = append(data, filledSectors[value]...)
	}
	return data
}

// condense is the inverse of expand.
func condense(data []byte) (sectors []byte, err error) {
	for sector := range slices.Chunk(data, sectorSize) {
		if !bytes.Equal(sector, filledSectors[sector[0]]) {
			return nil, fmt.Errorf("sector %d has data that no guest has written", len(sectors))
		}
		sectors = append(sectors, sector[0])
	}
	return sectors, nil
}

// extent is a range of a disk's sectors.
type extent struct {
	target   string
	from, to int
}

func (e extent) overlaps(other extent) bool {
	return e.target == other.target && e.from < other.to && other.from < e.to
}

// commit is an epoch whose end was sent to the host.
type commit struct {
	states       []content // after each of its writes; the last one is the result
	sent         time.Time
	acknowledged bool
}

func (c commit) result() content { return c.states[len(c.states)-1] }

// bitmap tracks the blocks that were written since a commit.
type bitmap struct {
	since wire.Moment
	dirty map[extent]bool
}

// guest is the model of a guest's disks, and of its primary.
type guest struct {
	name, uuid string
	disks      content
	pooled     int // the number of disks that belong in the pool, from vda on
	writes     int
	bitmaps    []bitmap
	commits    map[string][]commit // by session; the first one is epoch 1
	session    string              // the last one with the host under test
	link       *link               // nil if no session or seed is connected to that host

	dir      string            // the copy that the guest last ran from on that host
	left     content           // in dir
	detached map[string][]byte // the images that were detached there, by path

	originalDir string  // the user's own images on that host; empty if there are none
	original    content // in originalDir, since the guest has left them
	recorded    bool    // the host knows them as the owner's, and sets them aside
	timeline    uint64  // its DisksSince when it ran from them
	lostBase    bool    // the owner has deleted or overwritten the first one
	handover    bool    // it has left that host in a planned move, and nothing has happened since that rules out a reuse

	aside    map[string]bool // the own images that have been set aside since it last ran from them, by target
	merge    *merge          // nil unless its overlays are merged in this step
	reclaims bool            // its images get their names back in this step
	reboots  bool            // it is started again on its overlays in this step

	nameTaken bool // its owner has created another file under the name of its first image

	offered map[uint64][]wire.Disk // in the HELLO of each generation
	order   *listedCopy            // the copy that the guest is to be booted from in this step, or nil

	redundant  bool  // the guest has had two newer copies in this step, or has run on that host
	lastLink   *link // the latest link in this step, even if it has ended
	wasSyncing bool  // when this step began
	displaced  bool  // its pool could not be counted on for one of its copies
	damaged    bool  // a file of one of its copies was deleted or replaced

	snapshot   string // the ID of an open snapshot, or empty
	snapshotOf content
}

func newGuest(index, disks int) *guest {
	g := &guest{
		name: fmt.Sprint("g", index), uuid: fmt.Sprintf("00000000-0000-0000-0000-%012d", index+1),
		disks: content{}, commits: map[string][]commit{}, detached: map[string][]byte{},
		offered: map[uint64][]wire.Disk{}, aside: map[string]bool{},
	}
	g.attach("vda", 4)
	if disks > 1 {
		g.attach("vdb", 2)
	}
	return g
}

func (g *guest) describe() (disks []wire.Disk) {
	for _, target := range g.disks.targets() {
		sectors := g.disks[target]
		disk := wire.Disk{Target: target, Size: uint64(len(sectors)) * sectorSize, GrowsEmpty: true}
		disk.Allocated = uint64(content{target: sectors}.allocated())
		if g.placeOf(target) == pool {
			disk.Pool = poolName
		}
		disks = append(disks, disk)
	}
	return disks
}

// attach adds a disk whose last block is empty.
func (g *guest) attach(target string, blocks int) {
	g.disks, g.bitmaps = g.disks.with(target, make([]byte, blocks*blockSectors)), nil
	g.write(extent{target, 0, (blocks - 1) * blockSectors}, g.nextValue())
}

// nextValue returns what the next write fills its sectors with. It is never 0.
func (g *guest) nextValue() byte {
	g.writes++
	return byte(g.writes%255 + 1)
}

// extentAt turns the parameters of a step into a range. Most ranges are not aligned to pages.
func (g *guest) extentAt(n, m int) extent {
	targets := g.disks.targets()
	target := targets[n%len(targets)]
	size := len(g.disks[target])
	from := n*size/64 + m%3
	return extent{target, from, min(size, from+1+m*m/16)}
}

func (g *guest) write(e extent, value byte) {
	sectors := slices.Clone(g.disks[e.target])
	copy(sectors[e.from:e.to], bytes.Repeat([]byte{value}, e.to-e.from))
	g.disks = g.disks.with(e.target, sectors)
	for _, b := range g.bitmaps {
		for _, block := range g.blocks() {
			b.dirty[block] = b.dirty[block] || block.overlaps(e)
		}
	}
}

func (g *guest) blocks() (all []extent) {
	for _, target := range g.disks.targets() {
		for at := 0; at < len(g.disks[target]); at += blockSectors {
			all = append(all, extent{target, at, at + blockSectors})
		}
	}
	return all
}

// track starts a bitmap, and drops the oldest one.
func (g *guest) track(since wire.Moment) {
	g.bitmaps = append(g.bitmaps[max(0, len(g.bitmaps)-keptBitmaps+1):], bitmap{since, map[extent]bool{}})
}

func (g *guest) tracked() (moments []wire.Moment) {
	for _, b := range g.bitmaps {
		moments = append(moments, b.since)
	}
	return moments
}

// writtenSince returns the blocks in the bitmap of a commit.
func (g *guest) writtenSince(m wire.Moment) []extent {
	i := slices.Index(g.tracked(), m)
	if i < 0 {
		failf("the host asks for the writes of %s since %v, but was offered %v", g.name, m, g.tracked())
	}
	return slices.DeleteFunc(g.blocks(), func(block extent) bool { return !g.bitmaps[i].dirty[block] })
}

// sessionIn returns the name of the guest's session in a generation.
func (g *guest) sessionIn(generation uint64) string { return fmt.Sprint(g.name, "-", generation) }

// acknowledged returns the last epoch of a session that the host has acknowledged, or 0.
func (g *guest) acknowledged(session string) (epoch uint64) {
	for _, c := range g.commits[session] {
		if c.acknowledged {
			epoch++
		}
	}
	return epoch
}

func (g *guest) xml() string {
	disks := ""
	for _, target := range g.disks.targets() {
		disks += fmt.Sprintf(`<disk type="file" device="disk"><driver name="qemu" type="raw"/>`+
			`<source file="/elsewhere/%s"/><target dev="%[1]s" bus="virtio"/></disk>`, target)
	}
	return fmt.Sprintf(`<domain type="test"><name>%s</name><uuid>%s</uuid><memory unit="MiB">16</memory>`+
		`<os><type>hvm</type></os><devices>%s</devices></domain>`, g.name, g.uuid, disks)
}
