// Package domain contains only deprecated aliases and wrappers. The code that manages guests through libvirt is in
// five packages below it, each of which imports only those listed before it:
//
//   - virt connects to libvirt, and inspects, starts and stops domains.
//   - image manages the disk images of a guest.
//   - definition manages the persistent definition of a guest, and the files that belong to it.
//   - preflight checks whether a guest can be protected, and whether a host can run it.
//   - standby runs the paused QEMU that takes over at a failover.
//
// They use guestxml to analyse domain XML, and hostnet for taps and bridges. The tests that need a real libvirtd are in
// the directory integration.
package domain
