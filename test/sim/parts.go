package sim

import (
	"time"

	"github.com/hamgr/hamgr/internal/pacing"
)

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
	switch k {
	case DeadDisk:
		return &h.guestDisk
	case SlowDisk:
		return &h.diskSpeed
	case DeadState:
		return &h.stateDisk
	case BadSector:
		return &h.sectors
	case LostProbes:
		return &h.probes
	}
	return &h.cable
}

const (
	slowFlush = 2500 * time.Millisecond
	slowAfter = 4 * time.Second // until a host reports a slow disk
)

// flush waits for the guest's disk during a checkpoint. That time does not count against the replication link.
func (s *session) flush() error {
	if s.c.host.diskSpeed.faults == 0 {
		return nil
	}
	_, err := s.during(slowFlush, nil)
	s.allowance = pacing.Allowance{}
	s.deadline = s.allowance.Begin(s.j.a.p.clock())
	return err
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
