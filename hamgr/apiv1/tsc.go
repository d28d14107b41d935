package apiv1

import "fmt"

// tscTolerancePPM is how far a guest's TSC frequency may be from that of a host without scaling. KVM, QEMU and libvirt
// all use this limit.
const tscTolerancePPM = 250

// TSC describes the invariant time stamp counter that a host offers to its KVM guests.
type TSC struct {
	Hz      uint64 `json:"hz"`      // 0 if the host has none
	Scaling bool   `json:"scaling"` // the CPU can give a guest another frequency
}

// Offers reports whether a guest can have an invariant TSC with the given frequency.
func (t TSC) Offers(hz uint64) bool {
	return t.Hz > 0 && (t.Scaling || max(hz, t.Hz)-min(hz, t.Hz) <= t.Hz*tscTolerancePPM/1e6)
}

// String completes the sentence "The host has".
func (t TSC) String() string {
	if t.Hz == 0 {
		return "no invariant TSC"
	}
	return fmt.Sprintf("an invariant TSC of %.3f MHz", float64(t.Hz)/1e6)
}
