package sim

import "time"

// This file models the failing parts of hosts. The leader's reaction to them is real. A dead disk is only reported
// (partreports.go): the lab's tests cover what QEMU and the guest make of its errors.

// partFaults are the faults that break one part of a host.
var partFaults = []FaultKind{DeadDisk, BrokenCable}

// condition is the true state of a disk or a cable.
type condition struct {
	faults   int
	failedAt time.Duration // when its last fault began; zero if it never had one
	fixedAt  time.Duration
}

func (h *host) part(k FaultKind) *condition {
	if k == DeadDisk {
		return &h.guestDisk
	}
	return &h.cable
}

// breakPart starts a fault if by is 1, and ends it if by is -1.
func (h *host) breakPart(k FaultKind, by int) {
	p := h.part(k)
	if p.faults == 0 {
		p.failedAt = h.w.now
	}
	p.faults += by
	if p.faults == 0 {
		p.fixedAt = h.w.now
	}
	if k == BrokenCable {
		h.dark += by
	}
}
