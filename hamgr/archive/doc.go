// Package archive stores backups of guests in a directory. Each backup is a subdirectory, which receives its final
// name only when it is complete:
//
//	web1-20261225T213400Z/
//	    backup.json   the manifest: a Backup, including a checksum of every other file
//	    domain.xml    the guest's definition, with the images in this directory as its disks
//	    original.xml  the guest's definition, with its original paths
//	    vda.qcow2     the disk, or only its changes, with the parent backup's image as the backing file
//	    vda.sums      16 bytes for each 64 KiB block: the first half of its SHA-256, or a hole for an empty block
//	    nvram, tpm    the UEFI variables and the TPM state, if the guest has them
//	    damaged       the reason, if a verification found damage
//	    needed-by-*   the path of a backup in another directory that builds on this one
//
// Changed blocks are found by comparing checksums, so an incremental backup works across failovers. A bitmap on the
// backup host only saves reading the blocks that were not written.
//
// Everything in a backup directory is untrusted input. The package reads images itself instead of passing them to
// QEMU, follows no symbolic link inside a backup, and compares every block with its checksum.
//
// Readers hold a shared lock on each manifest of their chain, and Prune needs an exclusive lock to delete a backup.
// No goroutine outlives the call that has started it. The package calls neither libvirt nor the network.
//
// Start with backup.go, and then read write.go.
//
//	the format  manifest.go, sums*.go, image.go, files.go
//	writing     source.go, copy.go, bitmap.go, partial.go, publish.go, export.go
//	chains      list.go, chain.go, parent.go, extend.go, dependents.go
//	restoring   restore.go, guest.go, diskreader.go
//	verifying   verify.go, scan.go, scrub.go, damage*.go
//	pruning     policy.go, plan.go, prune.go
//	pacing      yield.go
package archive
