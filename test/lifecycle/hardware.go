package main

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/internal/large"
)

// diskMiB leaves room for 1,024 records.
const diskMiB = 12

type diskKind string

const (
	plainFile    diskKind = "file"
	backingChain diskKind = "backing chain"
	poolVolume   diskKind = "pool volume"
	blockDevice  diskKind = "block device"
	thinFile     diskKind = "thin file" // only in the large guest
)

func (k diskKind) sizeMiB() int {
	if k == thinFile {
		return large.DiskMiB
	}
	return diskMiB
}

// randomGuests returns guests of which each pair covers all kinds of disks and both firmwares.
func (o options) randomGuests() (guests []*guest) {
	random := rand.New(rand.NewPCG(o.seed, 1))
	modes := shuffled(random, []core.Mode{core.Buffer, core.ModeRestart, core.Checkpoint})
	kinds := shuffled(random, []diskKind{plainFile, backingChain, poolVolume, blockDevice})
	for i := range o.guests {
		disks := slices.Clone(kinds[i%2*2:][:2])
		if disks[0] == blockDevice { // The first disk must be one that QEMU can resize.
			slices.Reverse(disks)
		}
		guests = append(guests, &guest{
			name: guestName(i), number: i + 1, addr: fmt.Sprint("10.78.0.", 201+i), disks: disks, uefi: i%2 == 1,
			mode: modes[i%len(modes)], host: fmt.Sprint("h", 1+random.IntN(len(o.hosts()))),
			content: content{size: diskMiB, memory: 128 + i%2*64}, userImages: map[string][]string{},
		})
	}
	if o.large.MemoryMiB > 0 {
		g := guests[0]
		// In restart mode, its memory would not be copied.
		g.large, g.memory, g.mode = true, o.large.MemoryMiB, core.Buffer
		g.disks = append(g.disks, slices.Repeat([]diskKind{thinFile}, o.large.ThinDisks)...)
	}
	return guests
}
