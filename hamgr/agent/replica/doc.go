// Package replica is the backup host's side of a protection. It keeps a replica of each guest that this host backs up,
// and runs the guest from that replica when the managers order a failover. Package protocol decides the order of the
// steps, and this package carries them out.
//
// Start with slot.go, and then read replica.go. The next sections name the file of each step. These files manage the
// copies in disk_dir:
//
//	choosing a copy  disks.go, plan.go, reuse.go, resyncsource.go, resynccause.go, handover.go
//	owners' images   bases.go, flatten.go
//	free space       space.go, reclaim.go, failedattempt.go, leftpool.go
//	stale replicas   offers.go, withdraw.go, retryboot.go
//	deleting         janitor.go, tidy.go, retention.go, delete.go
//
// # The life of a replica
//
// A replica is a copy of a guest's disks as of its last commit. It also has the guest's memory, inside a paused QEMU
// called the standby, and copies of the guest's incoming packets. In restart mode it has only the disks, and a failover
// boots the guest. A replica belongs to one generation, a number that the cluster raises whenever a guest's hosts
// change.
//
// Each guest has a slot (slot.go). The slot's goroutine owns the guest's replica, and is in one of these states:
//
//	empty -> opening -> receiving -> waiting -> restoring -> releasing -> empty
//
// A failover can come while the slot is still receiving. A replica that is not restored goes directly to releasing, and
// one that cannot be opened is freed immediately.
//
//  1. Opening. A primary connects, and the cluster's state confirms that this is its backup host. The slot releases any
//     older replica, opens the disks for the cheapest resync, and starts the standby (admission.go, open.go).
//  2. Receiving. The connection stages each checkpoint, commits it and acknowledges it (receiver.go). It owns nothing
//     but its socket and the writer of the first copy (firstpages.go). Beside it, the disks are flushed regularly
//     (flush.go), and a trial load proves that QEMU can load a checkpoint (trialload.go). The standby receives its
//     firmware and video memory in advance (preload.go).
//  3. Waiting. The end of the connection decides nothing, because the primary may have failed or merely given this
//     replica up. The replica stays as it is until the managers have decided.
//  4. Restoring. The managers have made this host the primary. A restore takes the replica over (restore.go). It
//     resumes the guest from its memory, completes its live migration (move.go) or boots it (boot.go), and hands it to
//     the Owner. The guest runs only once its disks are durable, or the managers know that they are not (promotion.go).
//     A restore that has begun is finished even if the daemon is stopping. libvirt's hooks are told last (hooks.go).
//  5. Releasing. The restore has ended, or the replica is of no more use: the cluster has moved on to a later
//     generation, the standby has died, a guest that was shut down has sent its last writes, or the daemon is stopping.
//     replica.release frees the guest's memory, ends the replica's users, and frees everything else that it holds. A
//     host that is about to run out of memory frees that of one replica even before the release (shortage.go).
//
// The disks outlive the replica as a copy in disk_dir, unless the guest was unprotected and has its own. The next
// session resyncs that copy. If the guest has to be booted from it, the slot opens it without a connection, and goes
// from opening to waiting (load.go). Otherwise the janitor deletes it once it is superseded (tidy.go).
//
// Before planned work, the backup host copies the disks to the guest's next backup host (seed.go). On that host, the
// slot is in the state seeding instead of empty, until the connection ends or the slot needs the disks. The same holds
// while a host flattens its own stale replica into a seed (flatten.go).
//
// # Users of a replica
//
// Other goroutines borrow a replica with Host.borrow, or are started in replica.users. They must return when
// replica.ctx ends. The users are the connection, the reservation of the memory, trial loads and rehearsals
// (rehearsal.go), changes of the definition (follow.go), the preparation of a live migration, and the requests that
// open a snapshot for a backup (snapshots.go) or a verification (verify.go). The flushes and the sender of seeds need
// only the disks, so they are in replica.flushers, for which the release waits after it has freed the memory.
//
// A restore waits for no user except the preparation of a migration, because one may hang on a stalled disk. It freezes
// the memory and the disks instead, after which package storage refuses every write.
//
// A trial start (trial.go) needs no replica, but it needs the guest's name in libvirt. It therefore runs in the slot's
// goroutine, and a new session or a failover cancels it.
//
// # Isolation
//
// No guest can delay the checkpoints or the failover of another. Host.TakeOver, Host.Update and Host.Has never block:
// they only take Host.mu, which is never held during I/O or a call to libvirt or QEMU. Everything that can block runs
// in a goroutine of its own guest. Only trials and rehearsals wait for each other, because a host runs one at a time.
package replica
