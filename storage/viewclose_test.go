package storage

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestFileThatRejectsDirectReadsIsClosed(t *testing.T) {
	path := t.TempDir() + "/vda.raw"
	check.Must(t, os.WriteFile(path, make([]byte, directAlignment), 0o600))
	check.Must(t, decidingReads(t, failingRead(1, unix.EINVAL), func() error {
		f, err := openForView(path)
		if err != nil {
			return err
		}
		return f.Close()
	}))
	descriptors, err := filepath.Glob("/proc/self/fd/*")
	check.Must(t, err)
	for _, fd := range descriptors {
		if target, _ := os.Readlink(fd); target == path {
			t.Errorf("got %s still open", path)
		}
	}
}
