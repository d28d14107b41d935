//go:build !linux

package vnf

// allowNonLocalBind does nothing, because hamgr's hosts run Linux. On other systems, a program can still be tested with
// an address that the machine has.
func allowNonLocalBind(uintptr) error { return nil }
