// Package guestxml analyses and edits guest definitions in libvirt's XML. It reports which devices and memory a guest
// has, why it cannot be protected, and what lengthens its pauses. It uses neither libvirt, QEMU nor the host's files.
package guestxml
