// Package catalogue lists the faults that can be injected into a host, with the scripts that inject and revert them.
// test/chaos injects them into lab hosts. hamgr chaos injects those that are marked for users into real hosts.
package catalogue

import (
	_ "embed"
	"slices"
)

//go:embed catalogue.yaml
var source []byte

// ForTests returns the faults that the tests inject.
func ForTests() ([]Fault, error) {
	all, err := Parse(source)
	return slices.DeleteFunc(all, func(f Fault) bool { return f.Users == UsersOnly }), err
}

// ForUsers returns the faults that hamgr chaos injects.
func ForUsers() ([]Fault, error) {
	all, err := Parse(source)
	return slices.DeleteFunc(all, func(f Fault) bool { return f.Users == "" }), err
}
