// Package preflight checks whether a guest can be protected, and whether a host can run it.
//
// The guest's host checks the guest itself (CheckGuest), and describes what it requires (NeedsOf). Each
// candidate host compares those needs with what it has (CheckHost, CheckDiskDir, CheckBootCapacity, Differences), and
// returns a finding.List. An error from a check means that the answer is unknown, not that the host is unsuitable.
package preflight
