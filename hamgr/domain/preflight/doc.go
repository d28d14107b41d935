// Package preflight checks whether a guest can be protected, and whether a host can run it.
//
// The guest's host checks the guest itself (CheckGuest), and describes what it requires (NeedsOf). Each
// candidate host compares those needs with what it has (CheckHost, CheckDiskDir, CheckBootCapacity, Differences), and
// returns a finding.List. An error from a check means that the answer is unknown, not that the host is unsuitable.
//
// Start with needs.go, and then read host.go.
//
//	the guest itself  guest.go, guestqemu.go, localnetworks.go
//	CPUs              cpu.go, guestcpu.go, sharedcpu.go, pinning.go
//	memory            memory.go, freememory.go, zfscache.go, ramblock*.go
//	files             requiredfiles.go, files.go, ownfiles.go, sharedimages.go, diskdir.go
//	devices           network*.go, pci.go, usb.go, tpm.go
//	the host's setup  qemu*.go, kernel.go, settings.go, hostsetup.go, fingerprints.go
package preflight
