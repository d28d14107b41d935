package core

// Recovery says how a guest in the recovering phase comes to run on its primary. It is derived, and never stored.
type Recovery int

// The ways in which a guest recovers.
const (
	// RecoveryNone means that the guest is in another phase.
	RecoveryNone Recovery = iota
	// RecoveryResume continues the guest with its memory, from a replica or from the copy that its host has kept.
	RecoveryResume
	// RecoveryBootReplica boots a guest in restart mode from its replica, unless it has arrived by live migration.
	RecoveryBootReplica
	// RecoveryBootStaleReplica boots the guest from Protection.Spare, in any mode.
	RecoveryBootStaleReplica
	// RecoveryRestart boots a guest that was lost or given back from its definition.
	RecoveryRestart
	// RecoveryStart boots a stopped guest from its definition. The guest is off again if that fails.
	RecoveryStart
)

// Recovery returns how the guest recovers. Use it instead of combining ColdStart, Starting, Spare and Mode.
func (p Protection) Recovery() Recovery {
	switch {
	case p.Phase != Recovering:
		return RecoveryNone
	case p.Starting:
		return RecoveryStart
	case p.ColdStart:
		return RecoveryRestart
	case p.Spare.Node != "" && p.Spare.Node == p.Primary:
		return RecoveryBootStaleReplica
	case p.Mode == ModeRestart:
		return RecoveryBootReplica
	}
	return RecoveryResume
}

// BootsReplica reports whether the guest boots from the disks of a replica, which may be stale.
func (r Recovery) BootsReplica() bool {
	return r == RecoveryBootReplica || r == RecoveryBootStaleReplica
}

// BootsDefinition reports whether the guest boots from its definition, and needs no replica.
func (r Recovery) BootsDefinition() bool { return r == RecoveryRestart || r == RecoveryStart }
