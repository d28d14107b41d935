// Package replication sends a running guest's state to its backup host.
//
// A Session lasts from the choice of a backup host until the first error or the next change of hosts. Everything that
// it uses is created for it and discarded with it, except for the collaborators in Guest. Package protocol calls the
// Session from one goroutine, in this order:
//
//	Connect    checks the guest, and opens the link to the backup host
//	Ready      copies the disks (package diskmirror), and prepares the copying of incoming packets
//	Copy       copies the memory while the guest runs
//
//	Run        lets the guest run until the epoch ends; the calls from here to Committed repeat
//	Stopping   holds back incoming packets and keys
//	Capture    pauses the guest, calls Stopped to close the epoch of the disks, reads the changes and resumes it
//	Resumed    notes when the pause has ended
//	Commit     waits until the backup host has acknowledged the epoch
//	Release    lets the epoch's outgoing packets leave the host
//	Committed  frees what the epoch needed, and reports problems to the cluster
//
//	Leave      lets the guest run on without replication
//	Over       stops the disk mirror and the packet copies
//	Close      disconnects, after the managers have been told why the session ended
//
// The guest is protected once the backup host has a commit that it can restore. In a planned move, the guest stays
// paused at its last Capture, and HandOver follows Committed. Leave is skipped while the backup host takes the guest
// over, and follows Close if that fails.
//
// The end of a session never releases output. The managers decide what happens next, and raise the guest's generation,
// a counter that invalidates all earlier commands. When they have assigned a backup host again, package primary starts
// a new Session. ARCHITECTURE.md lists the invariants I1 to I7.
//
// The steps that depend on the mode are implemented by checkpoints, and for restart mode by diskWrites, which never
// pauses the guest. Both use the same link. Any goroutine can end the session by cancelling the link's context with a
// cause: a watcher, the disk mirror, or the delayLimit, which gives up the replica if it delays the guest for too long.
// The hangWatch ends it with a failover if QEMU or its storage hangs.
//
// Start with session.go, and then read checkpoints.go.
//
//	connecting    connect.go, foreignjob.go, prepare.go, additions.go, link.go
//	initial sync  memory*.go, lastpass.go, copylimit.go, sync*.go, resynccause.go
//	epochs        mode.go, colo.go, diskwrites.go, epochtimer.go, release.go
//	other state   input*.go, definition.go, changes.go, firmware.go, flash.go
//	delays        flowcontrol.go, linkmeter.go, delay*.go, bottleneck.go, degraded.go, storagewaits.go
//	endings       watchers.go, hang*.go, runstate.go, shutdown.go, panic.go, move.go, recover.go
//	measurements  stats*.go
package replication
