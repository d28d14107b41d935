package diskfault

import (
	"syscall"

	"github.com/hamgr/hamgr/hamgr/internal/diskhealth"
)

// QEMU sends the same event for a failed write as for a discard, which a healthy device may reject. It counts only the
// write, and only for some drives. This table says when an event shows that storage has failed a valid request:
//
//	reason                           virtio and SCSI,        other buses,
//	                                 with policy "report"    or policy "stop" or "ignore"
//	invalid, unsupported, cancelled  never                   never
//	remote I/O error                 a read, or if counted   a read, or if counted
//	any other device error           a read, or if counted   always
//	anything else                    if counted              always
//
// The last row includes a lack of memory, and a storage server that rejects this host. A counter that grows without an
// event stands for a device error. TestEachErrorOfARealQEMU checks the table.

// failsValidRequest reports whether another host might complete the request.
func (f fault) failsValidRequest() bool { return !f.isInvalid() && !f.needsCounter() }

// isInvalid is the table's first row.
func (f fault) isInvalid() bool {
	return hasReason(f.event, syscall.EINVAL, syscall.ENOTSUP, syscall.ECANCELED)
}

// needsCounter reports whether the table asks for a counter that has not been seen to grow.
func (f fault) needsCounter() bool {
	mayBeDiscard := f.event.Operation == "write"
	switch {
	case f.counted, f.isInvalid(), f.event.NoSpace:
		return false
	case hasReason(f.event, syscall.EREMOTEIO): // This is how a SCSI target rejects a discard.
		return mayBeDiscard
	case f.hasDeviceReason():
		return mayBeDiscard && f.wouldBeCounted()
	}
	return f.wouldBeCounted()
}

// wouldBeCounted selects the table's column.
func (f fault) wouldBeCounted() bool {
	return !f.drive.lacksCounters() && !f.pausesGuest() && f.event.Action != "ignore"
}

// hasDeviceReason reports whether a broken device returns such an error. Only then is the storage marked as failed.
func (f fault) hasDeviceReason() bool {
	return f.event.Reason == "" || diskhealth.IsDeviceReason(f.event.Reason)
}

// weight orders the faults of one drive by what they prove.
func (f fault) weight() int {
	switch {
	case f.isInvalid():
		return 0
	case f.needsCounter():
		return 1
	case f.hasDeviceReason(), f.event.NoSpace:
		return 3
	}
	return 2
}

// addTo stores the fault as the latest one of its drive, unless the earlier one proves more.
func (f fault) addTo(faults map[string]fault) {
	if earlier, found := faults[f.drive.Target]; found {
		earlier.counted = earlier.counted || f.counted
		if earlier.weight() > f.weight() {
			f = earlier
		}
	}
	faults[f.drive.Target] = f
}
