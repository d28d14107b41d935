package definition

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestRestoreNeedsItsLock(t *testing.T) {
	p := &RestorePlan{from: FromBackup{Name: "web1", UUID: "1", KeepDir: t.TempDir()}}
	lock, err := p.Lock()
	check.Must(t, err)
	if _, err := p.Lock(); err == nil || !strings.Contains(err.Error(), "another restore of web1") {
		t.Errorf("got %v for a second lock, want an error about the other restore", err)
	}

	check.Must(t, lock.Close())
	if err := p.lockFile(lock); !errors.Is(err, unix.EBADF) {
		t.Errorf("got %v for a file that cannot be locked, want EBADF", err)
	}
}
