// Package standby runs the paused QEMU that takes over a guest at a failover. It also starts the other temporary copies
// of a guest: trials, rehearsals and the destination of a live migration.
//
// A standby is started with "-incoming defer", and told to read its state from a socket of this process. That state
// arrives at the failover. Until then QEMU does not touch its RAM file, which is shared and serves as the replica. If
// the socket closes before the state has arrived, as it does when hamgr dies, QEMU exits.
//
// libvirt sees a standby as a paused domain and has no work to do for it. virDomainRestore would instead occupy one of
// libvirtd's 20 workers for each standby. A virt.Mark in the domain's metadata identifies the standby.
//
// Start with standby.go, and then read prepare.go.
//
//	definitions        xml.go, memory.go, taps.go
//	loading the state  stream.go, ramfiles.go, files.go
//	live changes       follow.go, changes.go, hostsettings.go
//	taking over        settle.go, boot.go, move.go
//	test copies        *trial.go, rehearsal*.go, restorecopy.go, isolate.go
//	leftovers          stale.go
//
// # Goroutines
//
//	owner    goroutine                            ends
//	Standby  startStandby: libvirt starts QEMU    when libvirt returns
//	Standby  stream: waits for QEMU to close it   when the guest runs, or with Discard
package standby
