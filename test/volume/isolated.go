package volume

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

// isolatedVariable holds the PID of the test that has started this process with mounts of its own.
const isolatedVariable = "HAMGR_TEST_ISOLATED_BY"

// Isolated lets a test replace the system's directories. Its mounts end with the test, and no other process sees them.
type Isolated struct{ t *testing.T }

// Isolate runs a top-level test again in a child process with its own mount namespace, and calls test only there.
func Isolate(t *testing.T, test func(Isolated)) {
	check.NeedRoot(t)
	if os.Getenv(isolatedVariable) == fmt.Sprint(os.Getppid()) {
		test(Isolated{t})
		return
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), fmt.Sprint(isolatedVariable, "=", os.Getpid()))
	// With Unshareflags, Go also makes the child's mounts private.
	child.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	if output, err := child.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
}

// Replace covers a directory with a tmpfs that has only the given files, by their relative names.
func (i Isolated) Replace(dir string, files map[string]string) {
	i.t.Helper()
	check.Must(i.t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"))
	i.t.Cleanup(func() { check.Must(i.t, unix.Unmount(dir, unix.MNT_DETACH)) })
	for name, text := range files {
		path := filepath.Join(dir, name)
		check.Must(i.t, os.MkdirAll(filepath.Dir(path), 0o755))
		check.Must(i.t, os.WriteFile(path, []byte(text), 0o600))
	}
}

// OnDMCrypt returns a new directory, and makes /sys claim that it is on dm-crypt. All other devices disappear from /sys.
func (i Isolated) OnDMCrypt() string {
	i.t.Helper()
	dir := i.t.TempDir()
	i.Replace(dir, nil)
	var st unix.Stat_t
	check.Must(i.t, unix.Stat(dir, &st))
	uuid := fmt.Sprintf("%d:%d/dm/uuid", unix.Major(st.Dev), unix.Minor(st.Dev))
	i.Replace("/sys/dev/block", map[string]string{uuid: "CRYPT-LUKS2-0a1b-vault\n"})
	return dir
}
