package diskfault

import (
	"syscall"

	"github.com/hamgr/hamgr/hamgr/internal/diskhealth"
)

// Two rules say what an event means while a drive is mirrored:
//
//   - Invalid, unsupported and cancelled requests are ignored.
//   - Every other event is a fault, and its action says whether the guest was harmed.
//
// QEMU sends the same event for a failed write as for a discard, which a healthy device may reject. The filter of a
// mirror job drops every discard (block/mirror.c opens it without BDRV_O_UNMAP), so only a drive without a mirror leaves
// that doubt. TestEachErrorOfARealQEMU checks all this.

// failsValidRequest reports whether another host might complete the request.
func (f fault) failsValidRequest() bool {
	return !hasReason(f.event, syscall.EINVAL, syscall.ENOTSUP, syscall.ECANCELED) && !f.mayBeDiscard()
}

// harmsGuest reports whether the guest has received an I/O error, or has lost a request without being told.
func (f fault) harmsGuest() bool { return (f.counted || f.failsValidRequest()) && !f.pausesGuest() }

// pausesGuest reports whether QEMU keeps the error from the guest, and repeats the request when the guest resumes.
func (f fault) pausesGuest() bool { return f.event.Action == "stop" }

// mayBeDiscard reports whether a write to a drive without a mirror was probably a discard. Either QEMU would have
// counted a real write, or the error is the one with which a SCSI target rejects a discard.
func (f fault) mayBeDiscard() bool {
	unfiltered := f.event.Node == f.drive.Node
	wouldBeCounted := !f.drive.lacksCounters() && f.event.Action == "report"
	return unfiltered && f.event.Operation == "write" && !f.counted &&
		(wouldBeCounted || hasReason(f.event, syscall.EREMOTEIO))
}

// mayBeInvalid reports whether the guest may have caused the fault. QEMU also reports EIO for a queued SATA command
// beyond the end of the disk.
func (f fault) mayBeInvalid() bool { return f.drive.lacksCounters() && hasReason(f.event, syscall.EIO) }

// hasDeviceReason reports whether a broken device returns such an error. Only then is the storage marked as failed.
func (f fault) hasDeviceReason() bool {
	return !f.event.NoSpace && (f.event.Reason == "" || diskhealth.IsDeviceReason(f.event.Reason))
}
