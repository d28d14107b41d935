package driver

import (
	"fmt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Condition is an additional requirement for a protected guest.
type Condition struct {
	// Text continues the sentence "the guest is protected" in an error message.
	Text string
	// Holds reports whether the guest meets the requirement.
	Holds func(cluster apiv1.Status, guest apiv1.ProtectionStatus) bool
}

// Where returns a condition that depends only on the guest's status.
func Where(text string, holds func(apiv1.ProtectionStatus) bool) Condition {
	return Condition{Text: text, Holds: func(_ apiv1.Status, g apiv1.ProtectionStatus) bool { return holds(g) }}
}

// After requires a later generation than the given one.
func After(generation uint64) Condition {
	text := fmt.Sprint("in a generation above ", generation)
	return Where(text, func(g apiv1.ProtectionStatus) bool { return g.Generation > generation })
}

// On requires that the guest runs on a host.
func On(host string) Condition {
	return Where("on "+host, func(g apiv1.ProtectionStatus) bool { return g.Primary == host })
}

// NotOn requires that the guest runs on another host. Its replica may be anywhere.
func NotOn(host string) Condition {
	return Where("not on "+host, func(g apiv1.ProtectionStatus) bool { return g.Primary != host })
}

// Without requires that neither the guest nor its replica is on a host.
func Without(host string) Condition {
	return Where("without "+host, func(g apiv1.ProtectionStatus) bool { return g.Primary != host && g.Backup != host })
}

// WithStats requires that the primary has reported statistics, which a busy host does late.
func WithStats() Condition {
	return Where("with statistics", func(g apiv1.ProtectionStatus) bool { return g.Stats != nil })
}

// InWantedMode requires that the guest has not fallen back to another mode, and is not changing its mode.
func InWantedMode() Condition {
	return Where("in the wanted mode", func(g apiv1.ProtectionStatus) bool { return g.WantedMode == "" })
}

// LeaderElsewhere requires that another host than the primary leads, so that a failover needs no election.
func LeaderElsewhere() Condition {
	return Condition{Text: "while another host leads", Holds: func(s apiv1.Status, g apiv1.ProtectionStatus) bool {
		return s.Leader != "" && s.Leader != g.Primary
	}}
}
