// Package virt is hamgr's connection to the libvirt daemon of one host. It inspects, starts and stops domains, delivers
// their events, and gives access to the QEMU monitor and the guest agent.
//
// A call into libvirt cannot be interrupted, and can hang for as long as a QEMU does. Calls therefore have a time
// limit, each uses a connection of its own, and only one call at a time is sent to each QEMU.
//
// Start with host.go, and then read calls.go.
//
//	connections       pool.go, reconnect.go, bounded.go, locks.go, errors.go
//	inspection        inspect.go, info.go, guests.go, state.go, status.go, process.go, memo.go
//	starts and stops  start.go, lifecycle.go, autostart.go, crash.go
//	definitions       define.go, domainxml.go, userxml.go, portable.go, mark.go
//	events            event*.go, flushevents.go, diskerrors.go
//	QEMU's monitor    monitor.go, failedrequests.go
//	the guest agent   guestagent.go, agentprobe.go, freeze.go, guestclock.go
//	networks          nics.go, linkstate.go, cutoff.go, announce.go
//
// # Goroutines
//
//	owner    goroutine                       ends
//	process  libvirt's event loop            never; libvirt has one per process
//	Host     reconnects for events           with Host.Close
//	call     one blocking call into libvirt  when libvirt returns; see Bounded
package virt
