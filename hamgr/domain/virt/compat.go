package virt

import (
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// BootProblems calls guestxml.BootProblems.
//
// Deprecated: Use guestxml.BootProblems.
func (i Info) BootProblems() []string { return guestxml.BootProblems(i.Domain) }

// Problems calls guestxml.Problems.
//
// Deprecated: Use guestxml.Problems.
func (i Info) Problems() []string { return guestxml.Problems(i.Domain) }

// Unheld calls guestxml.Unheld.
//
// Deprecated: Use guestxml.Unheld.
func (i Info) Unheld() []string { return guestxml.Unheld(i.Domain) }

// CPUs calls guestxml.CPUs.
//
// Deprecated: Use guestxml.CPUs.
func (i Info) CPUs() int { return guestxml.CPUs(i.Domain) }

// Cards calls guestxml.Cards.
//
// Deprecated: Use guestxml.Cards.
func (i Info) Cards() []core.NetworkCard { return guestxml.Cards(i.Domain) }

// SlowDevices calls guestxml.SlowDevices.
//
// Deprecated: Use guestxml.SlowDevices.
func (i Info) SlowDevices() []core.SlowDevice { return guestxml.SlowDevices(i.Domain) }

// ReplicaTitle returns the title of a standby without the name of its guest.
//
// Deprecated: Use StandbyTitle.
func ReplicaTitle(title string) string { return labelled(replicaLabel, title) }
