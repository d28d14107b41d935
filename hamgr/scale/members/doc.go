// Package members applies the cluster's decisions about scale groups to this host. It starts members hidden, maintains
// the BPF programs on their taps (package steer), counts their remaining old flows, announces the visible member, and
// shuts members down. A member's "tables" are the maps of those programs.
//
// A group's members share the same IP addresses. The visible one answers ARP for them (core.ScaleGroup.Heard). The
// others are hidden, but their hosts record which addresses they claim. Flows are hashed into slots, each of which has
// an owner. A member's "old flows" are those in slots that it no longer owns, and it is drained when none are left.
//
//	members.go      the reconcile loop, which runs at most one goroutine per member
//	duty.go         decides without side effects what to do for a member, and what to report to the managers
//	reconcile.go    carries out those decisions
//	attach.go       attaches a member's programs to its taps
//	tables.go       reads and updates their tables
//	cleanup.go      removes the programs of guests that are no longer members
//	ready.go        checks that a started member responds before it receives flows
//	switches.go     programs switches to send new flows directly to their member
//	switchrules.go  computes the rules for those switches
//	handover.go     orders the steps that change a switch's rules
//	inform.go       imports the flows of other members
//	queries.go      answers requests about the members on this host
//	measure.go      measures a member's flows
//	load.go         measures a member's load
//	standby.go      prepares the standby of a protected member, so that its flows are known before a failover
//	restore.go      activates a member's programs after a failover
//
// The kernel keeps the programs and tables when the daemon exits, and a new daemon finds them on the taps.
package members
