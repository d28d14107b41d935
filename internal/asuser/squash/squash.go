// Package squash runs a test as a root user without special rights on files, like root on a share with root_squash.
package squash

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/test/check"
)

// QEMU stands for the user that runs QEMU.
var QEMU = asuser.User{UID: 64055, GID: 64056}

const shareVariable = "HAMGR_TEST_SQUASHED_SHARE"

// Run repeats the calling top-level test in a process that lacks root's rights on files, and calls test there.
// Everybody may create files in share.
func Run(t *testing.T, test func(share string)) {
	t.Helper()
	if share := os.Getenv(shareVariable); share != "" {
		test(share)
		return
	}

	check.NeedRoot(t)
	share := t.TempDir()
	check.Must(t, os.Chmod(filepath.Dir(share), 0o711))
	check.Must(t, os.Chmod(share, 0o777))

	runtime.LockOSThread() // The thread ends with the test, because it cannot get its capabilities back.
	for _, right := range []uintptr{unix.CAP_CHOWN, unix.CAP_DAC_OVERRIDE, unix.CAP_DAC_READ_SEARCH, unix.CAP_FOWNER} {
		check.Must(t, unix.Prctl(unix.PR_CAPBSET_DROP, right, 0, 0, 0))
	}

	child := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.v", "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), shareVariable+"="+share)
	output, err := child.CombinedOutput()
	if err != nil || !strings.Contains(string(output), "--- PASS: "+t.Name()) {
		t.Fatalf("without root's rights: %v\n%s", err, output)
	}
}

// Directory creates a directory that belongs to QEMU, and returns its path.
func Directory(t *testing.T, path string, mode os.FileMode) string {
	t.Helper()
	check.Must(t, QEMU.Do(func() error { return os.Mkdir(path, mode) }))
	check.Must(t, QEMU.Do(func() error { return os.Chmod(path, mode) }))
	return path
}

// File creates a file that only QEMU can read, and returns its path.
func File(t *testing.T, path string, data []byte) string {
	t.Helper()
	check.Must(t, QEMU.Do(func() error { return os.WriteFile(path, data, 0o600) }))
	return path
}
