// Package check helps tests to check errors, and to wait for channels and conditions with a time limit.
package check

import "os"

// Test is the part of testing.TB that this package uses.
type Test interface {
	Helper()
	Fatal(args ...any)
}

// Must stops the test if err is not nil.
func Must(t Test, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// NeedRoot skips a test that cannot run as an ordinary user. make test fails if it has skipped such a test.
func NeedRoot(t interface{ Skip(args ...any) }) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
}
