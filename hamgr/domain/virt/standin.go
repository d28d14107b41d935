package virt

import "strings"

// standInPrefix starts the name of a stand-in, which is a paused domain with one disk of a guest that is off.
const standInPrefix = "hamgr-disks-"

// StandInName returns the name of the stand-in for the guest with the given UUID.
func StandInName(uuid string) string { return standInPrefix + uuid }

// TrialName returns the name of a test start of the guest with the given UUID. Hooks that go by a guest's name ignore it.
func TrialName(uuid string) string { return "hamgr-test-" + uuid }

// StandsInFor returns the UUID of the guest for which a domain stands in, or "" if the domain is no stand-in.
func StandsInFor(name string) (uuid string) {
	const uuidLength = 36
	if uuid, found := strings.CutPrefix(name, standInPrefix); found && len(uuid) == uuidLength {
		return uuid
	}
	return ""
}
