package volume

import (
	"os"
	"os/exec"
)

// Test is the part of testing.TB that ForTest needs.
type Test interface {
	Helper()
	Cleanup(func())
	Skipf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// ForTest returns a volume that is closed when the test ends. It skips the test on a machine that cannot have one.
func ForTest(t Test, size int64) *Volume {
	t.Helper()
	if _, err := os.Stat("/dev/loop-control"); err != nil || os.Geteuid() != 0 {
		t.Skipf("a test volume needs root and loop devices")
	}
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		t.Skipf("a test volume needs e2fsprogs: %v", err)
	}
	v, err := New(size)
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(func() { v.Close() })
	return v
}
