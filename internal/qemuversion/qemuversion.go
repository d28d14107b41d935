// Package qemuversion decides which versions of QEMU can continue a running guest.
//
// QEMU loads the state of an older QEMU if it still has the guest's machine type. It does not promise the reverse.
package qemuversion

import "fmt"

// Format formats a version that libvirt has encoded as major*1000000 + minor*1000 + micro.
func Format(number uint32) string {
	return fmt.Sprintf("%d.%d.%d", number/1e6, number/1e3%1e3, number%1e3)
}

// Newer reports whether version a is newer than version b. It is false unless both have the form 11.1.3.
func Newer(a, b string) bool {
	x, y := number(a), number(b)
	return y != 0 && x > y
}

// number is the inverse of Format. It returns 0 for an invalid version.
func number(version string) uint32 {
	var major, minor, micro uint32
	if _, err := fmt.Sscanf(version, "%3d.%3d.%3d", &major, &minor, &micro); err != nil {
		return 0
	}
	return major*1e6 + minor*1e3 + micro
}

// Check returns an error unless the QEMU of a host is at least as new as that of a guest. A guest that will be booted
// has no version, and any QEMU will do.
func Check(host, guest string) error {
	if guest == "" || host == guest || Newer(host, guest) {
		return nil
	}
	return fmt.Errorf("QEMU is version %s, but the guest runs on %s, and cannot move to an older version", host, guest)
}

// CheckPrimary returns an error if a host has a newer QEMU than a guest whose primary does not wait for the trial load.
// The cluster would call such a guest protected before anything has shown that its checkpoints can be restored.
func CheckPrimary(host, guest string, awaitsTrial bool) error {
	if awaitsTrial || !Newer(host, guest) {
		return nil
	}
	return fmt.Errorf("QEMU is version %s, but the guest runs on %s; "+
		"to replicate to a newer QEMU, upgrade hamgr on the guest's host", host, guest)
}
