// Package agent makes one host match the cluster's state, and answers requests about that host. It decides nothing
// about who may run a guest: package core makes those decisions, and package protocol derives each host's steps from
// them.
//
// Start with follow.go. It passes each new state to the three parts that act on it:
//
//	Part                  Looks after                                  Decides in
//	primary               each protected guest that runs here          protocol/duty.go, protocol/primary.go
//	internal/replica      each replica, from its sync to its restore   protocol/backup.go, protocol/diskcopy.go
//	internal/localguests  all other domains: duplicates, leftovers of  protocol/copies.go, protocol/leftovers.go,
//	                      an earlier daemon, outdated definitions      protocol/definitions.go, protocol/repair.go
//
// Package node gives these parts access to libvirt, the managers and this host's records.
//
// Run, in agent.go, starts the goroutines. Besides those of the three parts, one follows the state, one renews the
// leases (leases.go), one passes libvirt's events to the jobs (domainevents.go), and a few do background work, such as
// merging overlays (overlays.go). WatchTimelines (timeline.go) runs even before the host has joined the cluster.
//
// Most other files implement the requests of package hosts:
//
//	admission  describe.go, risks.go, hooks.go, candidate.go, needs.go, names.go, load.go
//	disks      guestdisks.go, guestsnapshots.go, diskcopies.go, relocate.go, grow.go
//	replicas   snapshots.go, verifyreplica.go, rehearse.go
//	guests     power.go, console.go, tune*.go
//
// release.go and rescue.go work without a running agent.
package agent
