package standby

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// Follow applies to the standby what the user has changed in the running guest, such as a CD-ROM, a bridge, an I/O
// limit or a password. This works through libvirt, because a waiting QEMU still responds. It also works if the standby
// has become the guest meanwhile.
//
// first, last and now are the guest's Info.XML at the standby's start, at the previous call and now. lacks describes
// the changes that could not be applied, each with its cause and a remedy. The next call tries them again.
func (s *Standby) Follow(ctx context.Context, first, last, now string) (lacks []string, err error) {
	taps := map[int]string{}
	for i, n := range s.NICs {
		taps[i] = n.Tap
	}
	var trees []guestxml.Tree
	for _, text := range []string{first, last, now} {
		t, err := guestxml.ReadTree(text)
		if err != nil {
			return nil, err
		}
		nameTaps(t, taps)
		trees = append(trees, t)
	}
	// sinceLast finds the changes that the user has reverted. Those that could not be applied need no reverting.
	sinceLast := slices.DeleteFunc(changes(trees[1], trees[2]), func(c change) bool { return c.apply == nil })
	all := slices.Concat(changes(trees[0], trees[2]), sinceLast, s.failed)
	seen := map[string]bool{}
	all = slices.DeleteFunc(all, func(c change) bool {
		repeated := seen[c.what]
		seen[c.what] = true
		return repeated
	})

	lacks = s.applyAll(ctx, all)
	rewired := slices.ContainsFunc(all, func(c change) bool { return c.device.NotNil().Tag == "interface" })
	if !rewired {
		return lacks, nil
	}
	nics, err := s.attachedNICs(ctx)
	if err != nil {
		return lacks, err
	}
	s.followed.Store(&nics)
	return lacks, nil
}

// applyAll applies changes, and describes those that have failed. A failed change is tried again if a later one has
// succeeded, because it may depend on that. For example, libvirt keeps hard_limit below swap_hard_limit after each
// call.
func (s *Standby) applyAll(ctx context.Context, all []change) (lacks []string) {
	s.failed = nil
	var remaining []change
	again := false
	for _, c := range all {
		remedy := s.apply(ctx, c)
		if remedy == "" {
			again = len(s.failed) > 0
			continue
		}
		remaining = append(remaining, c)
		lacks = append(lacks, c.what+" ("+remedy+")")
	}
	if again {
		return s.applyAll(ctx, remaining)
	}
	return lacks
}

// apply applies one change. If that fails, it returns the cause and what the user can do.
func (s *Standby) apply(ctx context.Context, c change) (remedy string) {
	rebuild := "run hamgr solo " + shell.Arg(s.Name) + " -- true to rebuild the replica"
	if c.apply == nil {
		return rebuild
	}
	err := s.host.WithDomain(ctx, s.Name, "change "+c.what+" of the standby", c.apply)
	if err == nil {
		return ""
	}
	s.failed = append(s.failed, c)
	if c.device.NotNil().Tag == "disk" {
		if path, _ := image.Absent(ctx, s.host, c.device); path != "" {
			return path + " is missing on that host; copy it there, or eject the medium"
		}
	}
	cause := err.Error()
	if e, ok := errors.AsType[libvirt.Error](err); ok {
		cause = e.Message
	}
	return cause + "; fix that, undo the change, or " + rebuild
}

// CurrentNICs returns the standby's interfaces, with their bridges as of the last Follow.
func (s *Standby) CurrentNICs() []virt.NIC { return slices.Clone(*cmp.Or(s.followed.Load(), &s.NICs)) }
