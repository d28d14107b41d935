// Package guestxml analyses and edits guest definitions in libvirt's XML. It reports which devices and memory a guest
// has, why it cannot be protected, and what lengthens its pauses. It uses neither libvirt, QEMU nor the host's files.
//
// Start with problems.go, which lists why a guest cannot be protected.
//
//	reading       read.go, disks.go, interfaces.go, memory.go, firmware.go, ports.go
//	editing       tree.go, elements.go, commandline.go
//	other checks  admission.go
//	tuning        slowdevices.go, tune*.go, untune.go, devicechanges.go, rootports.go, virtio*.go
//	backups       backup.go, genid.go, hostaccess.go
package guestxml
