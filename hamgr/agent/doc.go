// Package agent compares what the cluster has agreed on with what runs on this host, and starts and
// stops this host's part in each protection.
//
//	agent.go                the comparison; it decides nothing about who may run a guest
//	copies.go               copies of protected guests that others have started, and autostart
//	definitions.go          what libvirt still has of guests that are elsewhere
//	newest.go               whether a guest runs from its newest disks
//	overlays.go             the merge of overlays after a protection has ended
//	primary/                the running side: checkpoints, output, input
//	internal/               its parts: guestwatch, replication and diskmirror
//	backup/                 the waiting side: replica, standby, restore
//	protocol/               what both sides do, and in which order
//	node/                   what both sides need of this host
//	api.go                  what other nodes and people ask of this host
//
// One goroutine follows the agreed state, and one looks for copies. Each guest whose primary is this host
// has a goroutine of its own, and each connection that fills a replica.
package agent
