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
	return forTest(t, "ext4", func() (*Volume, error) { return New(size) })
}

// XFSDir is like ForTest, but returns the root of an XFS file system with reflinks, which has about 200 MiB free.
func XFSDir(t Test) string {
	t.Helper()
	const smallest = 300 << 20 // that mkfs.xfs accepts
	return forTest(t, "xfs", func() (*Volume, error) { return newVolume("xfs", smallest) }).Dir()
}

// WholeSecondsDir is like XFSDir for a small ext4 file system whose timestamps have only whole seconds.
func WholeSecondsDir(t Test) string {
	t.Helper()
	return forTest(t, "ext4", func() (*Volume, error) { return newVolume("ext4", MinSize, "-I", "128") }).Dir()
}

func forTest(t Test, fsType string, create func() (*Volume, error)) *Volume {
	t.Helper()
	if _, err := os.Stat("/dev/loop-control"); err != nil || os.Geteuid() != 0 {
		t.Skipf("a test volume needs root and loop devices")
	}
	if _, err := exec.LookPath("mkfs." + fsType); err != nil {
		t.Skipf("a test volume needs mkfs.%s: %v", fsType, err)
	}
	v, err := create()
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(func() { v.Close() })
	return v
}
