// Package members applies the cluster's decisions about scale groups to this host. It starts members hidden, maintains
// the BPF programs on their taps (package steer), counts their remaining old flows, announces the visible member, and
// shuts members down. The visible member is the one that answers ARP for the group's addresses (core.ScaleGroup.Heard).
//
//	members.go    the reconcile loop, which runs at most one goroutine per member
//	duty.go       decides what to do for a member, and what to report to the managers
//	reconcile.go  carries out those decisions
//	switches.go   programs switches to send new flows directly to their member, and exchanges flows between hosts
//	handover.go   the order of those steps when slots move
//	ready.go      checks that a started member responds, before it receives flows
//	measure.go    measures a member's flows and load
//	standby.go    prepares the standby of a protected member, so that its flows are known before a failover
//
// The kernel keeps the programs and tables when the daemon exits, and a new daemon finds them on the taps.
package members
