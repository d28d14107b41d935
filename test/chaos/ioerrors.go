package main

import (
	"context"
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
)

// exposure says how the disk faults of a run have reached a guest.
type exposure int

const (
	notExposed     exposure = iota // it never ran on a disk that returned errors
	withReplica                    // it did, and had a sound replica
	withoutReplica                 // it did, and may have had nowhere to go
)

// exposure looks at the replica only when the fault began. If hamgr gives it up afterwards, only another fault is an
// excuse.
func (f *fate) exposure(faults []done) (worst exposure) {
	for i, d := range faults {
		returnsErrors := d.fault.Part == catalogue.PartDisks && !d.fault.DelaysStorage()
		if !returnsErrors || d.Missed != "" || !f.ranOn(d) {
			continue
		}

		then := standingAt(f.story, d.From)
		threatens := func(o done) bool {
			sameDisk := o.fault.Part == catalogue.PartDisks && o.Host == d.Host
			return o.concerns(f.Guest) && !sameDisk && then.roleOf(o.Host) != other
		}
		if then.Phase != core.Protected || slices.ContainsFunc(slices.Concat(faults[:i], faults[i+1:]), threatens) {
			return withoutReplica
		}
		worst = withReplica
	}
	return worst
}

// ranOn reports whether the guest used the failed part at any time during the fault.
func (f *fate) ranOn(d done) bool {
	arrives := func(s standing) bool {
		return d.hits(f.Guest, s.Primary) && s.Time.After(d.From) && s.Time.Before(d.Until)
	}
	return d.hits(f.Guest, standingAt(f.story, d.From).Primary) || slices.ContainsFunc(f.story, arrives)
}

// judgeIOErrors decides what it means that the guest has seen some I/O errors. Without a replica, it loses its data as
// it would without hamgr. Only buffer mode hides the errors of a single disk.
func (f *fate) judgeIOErrors(seen int, mode core.Mode, e exposure) {
	switch {
	case seen == 0:
	case e == notExposed:
		f.broken("it has seen %d I/O errors, although its disk had no fault", seen)
	case e == withoutReplica:
		f.Lost = true
	case mode == core.Buffer:
		f.broken("it has seen %d I/O errors, although it had a sound replica", seen)
	}
}

// checkIOErrors asks the guest for its I/O errors. unwell is why the guest has not recovered, or nil.
func (g *guest) checkIOErrors(ctx context.Context, f *fate, faults []done, unwell error) {
	if g.records == nil {
		return
	}
	exposed := f.exposure(faults)
	if unwell != nil {
		f.Lost = exposed == withoutReplica
		return
	}

	seen, err := g.records.IOErrors(ctx)
	if err != nil {
		f.Unjudged = append(f.Unjudged, "I/O errors: "+err.Error())
		return
	}
	f.judgeIOErrors(seen, g.mode(), exposed)

	if seen > 0 && !f.Lost { // Its memory remembers the writes that have failed.
		if err := g.records.Adopt(ctx); err != nil {
			f.broken("it cannot read its disks: %v", err)
		}
	}
}
