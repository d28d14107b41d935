package diskstore

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strconv"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
)

// Copy is a copy in the store, with the metadata that it was classified by.
type Copy struct {
	protocol.Copy
	Info storage.Info

	foreign   bool  // see isForeign
	originErr error // why that is not known
}

// Bootable reports whether the copy has everything that is needed to boot the guest without a definition in libvirt.
// One from before a rename lacks a definition with the guest's name.
func (c Copy) Bootable() bool {
	hello := c.Info.Hello
	return protocol.Usable(c.State) && hello != nil && cmp.Or(hello.Domain, c.Domain) == c.Domain && !c.Info.Until.IsZero()
}

// Copies lists this host's copies of a guest from old to new. A copy that cannot be read is listed with the state
// unknown. Images that the guest's user created outside the store are not listed.
func (s Store) Copies(g Guest, state core.State) ([]Copy, error) {
	copies, err := s.history(g, state)
	copies = slices.DeleteFunc(copies, func(c Copy) bool {
		if c.State == core.CopyUnknown {
			return isGone(c.Dir) // moved or deleted since the listing
		}
		return len(c.Info.Files) == 0
	})
	if len(copies) > 0 {
		s.applyClusterView(&copies[len(copies)-1], state)
	}
	return copies, err
}

// history inspects all of a guest's directories, from old to new. Foreign copies come first, because their numbers were
// counted by another cluster.
func (s Store) history(g Guest, state core.State) ([]Copy, error) {
	var foreign, own []Copy
	generations, err := s.generations(g)
	for _, generation := range generations {
		if c := s.inspect(g, generation, state); c.foreign {
			foreign = append(foreign, c)
		} else {
			own = append(own, c)
		}
	}
	return slices.Concat(foreign, own), err
}

func isGone(dir string) bool {
	_, err := os.Lstat(dir)
	return errors.Is(err, fs.ErrNotExist)
}

func (s Store) generations(g Guest) ([]uint64, error) {
	entries, err := readDir(s.GuestDir(g))
	var generations []uint64
	for _, entry := range entries {
		generation, err := strconv.ParseUint(entry.Name(), 10, 64)
		canonical := err == nil && generation > 0 && strconv.FormatUint(generation, 10) == entry.Name()
		if canonical && !entry.Type().IsRegular() {
			generations = append(generations, generation)
		}
	}
	slices.Sort(generations)
	return generations, err
}
